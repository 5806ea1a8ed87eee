package cleanmodel

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/test/replace"
	"github.com/oncelog/oncelog/log"
)

var changelog = oncelog.TopicPartition{Topic: "changelog"}

// oncelog gets the batches that Kafka got, and cleans when Kafka did: from the start, or in the
// directory that Kafka left after some passes.
func TestCleaner_LeavesWhatKafkaLeft(t *testing.T) {
	for _, retention := range []string{"0", "86400000"} {
		passes := recorded(t, retention)
		for first := range passes {
			t.Run(fmt.Sprintf("retention=%s/first=%d", retention, first+1), func(t *testing.T) {
				dir := t.TempDir()
				if first > 0 {
					kafkaLeaves(t, dir, &passes[first-1])
				}
				for i := first; i < len(passes); i++ {
					compareWithKafka(t, dir, &passes[i], first)
				}
			})
		}
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// kafkaLeaves makes a directory with Kafka's segments, without indexes and snapshots.
func kafkaLeaves(t *testing.T, dir string, r *Recorded) {
	must(t, os.CopyFS(filepath.Join(dir, changelog.String()), os.DirFS(r.Dir)))
	points := fmt.Sprintf("0\n1\nchangelog 0 %d\n", r.Passes[len(r.Passes)-1].Below)
	must(t, os.WriteFile(filepath.Join(dir, "cleaner-offset-checkpoint"), []byte(points), 0o644))
}

// compareWithKafka appends what is new in a pass, compacts, and compares the segments. oncelog has made the passes
// from first on.
func compareWithKafka(t *testing.T, dir string, kafka *Recorded, first int) {
	ctx, pass := t.Context(), &kafka.Passes[len(kafka.Passes)-1]
	now := pass.Begin
	s, err := oncelog.Open(dir, oncelog.Options{Manual: true, Direct: true, Now: func() time.Time { return time.UnixMilli(now) },
		Compaction: oncelog.CompactionOptions{MapBytes: 64 << 10}})
	must(t, err)
	config := oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact, SegmentBytes: 4096, TombstoneAge: time.Duration(max(pass.Retention, 1)) * time.Millisecond}
	if len(s.Topics()) == 0 {
		must(t, s.CreateTopic(ctx, changelog.Topic, config))
	}
	must(t, s.ChangeTopic(ctx, changelog.Topic, replace.With(config)))
	l, err := owner.Inside(s).Log(changelog)
	must(t, err)
	for _, b := range kafka.Written {
		if b.BaseOffset >= l.Frontiers().LogEnd {
			_, err := l.AppendReplica(ctx, b.Bytes, log.ReplicaOptions{NoWait: true})
			must(t, err)
		}
	}
	must(t, s.Sync(ctx))
	now += 2 // only time in which the store is open makes a horizon pass
	_, err = s.Compact(ctx, changelog, oncelog.CompactOptions{Active: true})
	must(t, err)
	segments := 0
	for range l.Segments() {
		segments++
	}
	must(t, s.Close(ctx))

	ours := Recorded{History: kafka.History}
	ours.Passes = slices.Clone(ours.Passes)
	for i := first; i < len(ours.Passes); i++ {
		ours.Passes[i].IsOncelog = true
	}
	ours.Found, err = ReadDir(filepath.Join(dir, changelog.String()))
	must(t, err)
	must(t, ours.check())
	must(t, Same(ours.Found, kafka.Found, segments))
}
