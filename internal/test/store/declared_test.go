package store

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/test/replace"
)

func keptFor(age time.Duration) oncelog.TopicConfig {
	return oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete, RetentionAge: age}
}

func quietOptions() oncelog.Options { return oncelog.Options{Logger: slog.New(slog.DiscardHandler)} }

func TestEnsureTopic_RaisedRetentionKeepsRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, ctx := newRestartable(t, 1, quietOptions()), t.Context()
		check(s.EnsureTopic(ctx, "orders", keptFor(time.Hour)))
		s.restart()
		check(s.EnsureTopic(ctx, "orders", keptFor(30*time.Hour)))
		must(newProducer(t, s.Store, oncelog.ProducerOptions{}).SendAndWait(ctx, "orders", message("", "apples")))
		time.Sleep(2 * time.Hour)
		wantLettersIn(t, s.Store, "orders", "apples")
	})
}

func TestEnsureTopic_OnlyKeepsMore(t *testing.T) {
	type config = oncelog.TopicConfig
	const day, deletes, compacts = 24 * time.Hour, oncelog.CleanupDelete, oncelog.CleanupCompact
	for name, c := range map[string]struct {
		history        []config // The first creates the topic, and the others change it.
		declared, want config
	}{
		"higher age":    {[]config{keptFor(day)}, keptFor(30 * day), keptFor(30 * day)},
		"lower age":     {[]config{keptFor(30 * day)}, keptFor(day), keptFor(30 * day)},
		"no limit":      {[]config{{}}, keptFor(day), config{}},
		"zero":          {[]config{keptFor(day)}, config{}, keptFor(day)},
		"lowered":       {[]config{keptFor(30 * day), keptFor(day)}, keptFor(30 * day), keptFor(day)},
		"lowered twice": {[]config{keptFor(30 * day), keptFor(7 * day), keptFor(day)}, keptFor(30 * day), keptFor(day)},
		"lifted first":  {[]config{keptFor(30 * day), {}, keptFor(day)}, keptFor(30 * day), keptFor(day)},
		"above the old": {[]config{keptFor(30 * day), keptFor(day)}, keptFor(60 * day), keptFor(60 * day)},
		"limited later": {[]config{{}, keptFor(day)}, keptFor(30 * day), keptFor(30 * day)},
		"higher size": {[]config{{Cleanup: deletes, RetentionAge: day, RetentionBytes: 1 << 20}},
			config{Cleanup: deletes, RetentionBytes: 1 << 30}, config{Cleanup: deletes, RetentionAge: day, RetentionBytes: 1 << 30}},
		"rows that no longer expire": {[]config{{Cleanup: deletes | compacts, RetentionAge: day}},
			config{Cleanup: compacts}, config{Cleanup: compacts}},
		"rows that were made to expire": {[]config{{Cleanup: compacts}, {Cleanup: deletes | compacts, RetentionAge: day}},
			config{Cleanup: compacts}, config{Cleanup: deletes | compacts, RetentionAge: day}},
		"table": {[]config{{Cleanup: compacts}}, keptFor(day), config{Cleanup: compacts}},
		"cleaner": {[]config{{Cleanup: compacts, CompactionLagMax: time.Hour}},
			config{Cleanup: compacts, TombstoneAge: 7 * day, CompactionLagMin: day},
			config{Cleanup: compacts, TombstoneAge: 7 * day, CompactionLagMin: day, CompactionLagMax: day}},
		"below the default": {[]config{{Cleanup: compacts}}, config{Cleanup: compacts, TombstoneAge: time.Hour}, config{Cleanup: compacts}},
	} {
		t.Run(name, func(t *testing.T) {
			s, ctx := newRestartable(t, 1, quietOptions()), t.Context()
			check(s.EnsureTopic(ctx, "orders", c.history[0]))
			for _, next := range c.history[1:] {
				check(s.ChangeTopic(ctx, "orders", replace.With(next)))
			}
			s.crash()
			check(s.EnsureTopic(ctx, "orders", c.declared))
			got, _ := s.TopicConfig("orders")
			got.Partitions = 0
			if got != c.want {
				t.Errorf("the topic has %+v, want %+v", got, c.want)
			}
		})
	}
}

func TestEnsureTopic_NewTopicWasNeverLowered(t *testing.T) {
	s, ctx := newRestartable(t, 1, quietOptions()), t.Context()
	check(s.EnsureTopic(ctx, "orders", keptFor(30*time.Hour)))
	check(s.ChangeTopic(ctx, "orders", replace.With(keptFor(time.Hour))))
	check(s.DeleteTopic(ctx, "orders"))
	check(s.EnsureTopic(ctx, "orders", keptFor(time.Hour)))
	check(s.EnsureTopic(ctx, "orders", keptFor(30*time.Hour)))
	if c, _ := s.TopicConfig("orders"); c.RetentionAge != 30*time.Hour {
		t.Errorf("the retention is %v, want 30h", c.RetentionAge)
	}
}
