package store

import (
	"strconv"
	"testing"

	"github.com/oncelog/oncelog"
)

// All keys change twice during the call, and each time the cleaner removes the records that were still to come.
func TestReadTopic_DuringCompaction(t *testing.T) {
	const keys = 40
	ctx := t.Context()
	s := newStore(t, 1, oncelog.Options{Direct: true, Compaction: oncelog.CompactionOptions{MapBytes: 1 << 20}})
	check(s.CreateTopic(ctx, "table", oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact, SegmentBytes: 128 << 10}))
	p := newProducer(t, s, oncelog.ProducerOptions{})
	versions := byte(0)
	change := func() {
		value := make([]byte, 50<<10)
		value[0] = versions
		versions++
		for key := range keys {
			must(p.Send(ctx, "table", oncelog.Message{Key: []byte(strconv.Itoa(key)), Value: value}))
		}
		check(p.Flush(ctx))
		must(s.Compact(ctx, oncelog.TopicPartition{Topic: "table"}, oncelog.CompactOptions{Active: true}))
	}
	change()
	table := map[string]bool{}
	check(s.ReadTopic(ctx, "table", func(r *oncelog.Record) error {
		if versions < 3 && r.Value[0] == versions-1 {
			change()
		}
		table[string(r.Key)] = true
		return nil
	}))
	if len(table) != keys || versions != 3 {
		t.Errorf("the table has %d of %d keys, after %d versions", len(table), keys, versions)
	}
}

// Markers, aborted records and deleted ones are no reason to read on.
func TestReadTopic_EndsDespiteAppends(t *testing.T) {
	ctx := t.Context()
	s := newStore(t, 1, oncelog.Options{Direct: true})
	large := string(make([]byte, 900<<10))
	for range 3 {
		mustAppend(t, s, partition(0), large)
	}
	check(leaveOngoing(t, s, "a", "t", "aborted").Abort(ctx))
	check(leaveOngoing(t, s, "a", "t", "committed").Commit(ctx))
	check(s.ReadTopic(ctx, "t", func(r *oncelog.Record) error {
		switch string(r.Value) {
		case large:
			must(must(s.Find(partition(0))).DeleteRecords(ctx, 3))
		case "committed":
			mustAppend(t, s, partition(0), "later")
		default:
			t.Errorf("the call has read on to %q", r.Value)
		}
		return nil
	}))
}
