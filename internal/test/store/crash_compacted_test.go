package store

import (
	"fmt"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
)

// TestCrash_CompactedTopicHasNoGap ends a store at each file operation of a compacted topic that
// gets new segments. A log of such a topic may have gaps, but only those that compaction made:
// what a crash leaves is the beginning of what was appended, and appends continue there.
func TestCrash_CompactedTopicHasNoGap(t *testing.T) {
	sample.Slow(t)
	for name, o := range map[string]oncelog.Options{
		"journal": {}, "direct": {Direct: true}, "os": {Durability: oncelog.DurabilityOS, TailBytes: 256 << 10},
	} {
		for _, power := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " power lost ", power), func(t *testing.T) {
				fsys := newCrashes(power, "a-0")
				o := o
				o.FS = fsys
				s, err := oncelog.Open("d", o)
				if err != nil {
					t.Fatal(err)
				}
				err = s.CreateTopic(t.Context(), "a", oncelog.TopicConfig{Partitions: 1, Cleanup: oncelog.CleanupCompact, SegmentBytes: 1500})
				if err != nil {
					t.Fatal(err)
				}
				fsys.watch()
				appendKeyed(t, s, 0, 16, false)
				if err := s.Close(t.Context()); err != nil {
					t.Fatal(err)
				}
				for i, mem := range fsys.stop() {
					o.FS = mem
					s, err := oncelog.Open("d", o)
					if err != nil {
						t.Fatalf("after operation %d: %v", i, err)
					}
					there := int64(len(keyedRecords(t, s)))
					appendKeyed(t, s, there, 1, true)
					if got := keyedRecords(t, s); int64(len(got)) != there+1 {
						t.Fatalf("after operation %d: %d records, and after another %d", i, there, len(got))
					}
					if err := s.Close(t.Context()); err != nil {
						t.Fatal(err)
					}
				}
			})
		}
	}
}

// TestOpen_KafkaDiedCompacting opens a compacted topic after Kafka died while it compacted it for
// the first time: Kafka records that only at the end.
func TestOpen_KafkaDiedCompacting(t *testing.T) {
	t.Run("without the mark of oncelog's cleaner", func(t *testing.T) {
		openAfterKafkaDied(t, func(mem *vfs.Mem) error { return mem.Remove("d/oncelog.cleaner") })
	})
	t.Run("with Kafka's meta.properties", func(t *testing.T) {
		openAfterKafkaDied(t, func(mem *vfs.Mem) error {
			return vfs.Replace(mem, "d/meta.properties", []byte("version=1\nnode.id=1\ncluster.id=MkU3OEVBNTcwNTJENDM2Qg\n"))
		})
	})
}

// openAfterKafkaDied calls showKafka to leave the evidence that Kafka has written the cleaner's checkpoint.
func openAfterKafkaDied(t *testing.T, showKafka func(*vfs.Mem) error) {
	mem := vfs.NewMem()
	o := oncelog.Options{FS: mem}
	s, err := oncelog.Open("d", o)
	if err != nil {
		t.Fatal(err)
	}
	if err := s.CreateTopic(t.Context(), "a", oncelog.TopicConfig{Partitions: 1, Cleanup: oncelog.CleanupCompact, SegmentBytes: 1500}); err != nil {
		t.Fatal(err)
	}
	appendKeyed(t, s, 0, 16, true)
	l, err := owner.Inside(s).Log(oncelog.TopicPartition{Topic: "a"})
	if err != nil {
		t.Fatal(err)
	}
	var paths []string
	for i := range l.Segments() {
		paths = append(paths, i.Path)
	}
	if err := s.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"d/.kafka_cleanshutdown", paths[1]} { // Kafka merges segments
		if err := mem.Remove(name); err != nil {
			t.Fatal(err)
		}
	}
	for name, content := range map[string]string{"cleaner-offset-checkpoint": "", "recovery-point-offset-checkpoint": "0\n1\na 0 1\n"} {
		if err := vfs.Replace(mem, "d/"+name, []byte(content)); err != nil {
			t.Fatal(err)
		}
	}
	if err := showKafka(mem); err != nil {
		t.Fatal(err)
	}
	if s, err = oncelog.Open("d", o); err != nil {
		t.Fatal(err)
	}
	defer s.Close(t.Context())
	if l, err = owner.Inside(s).Log(oncelog.TopicPartition{Topic: "a"}); err != nil {
		t.Fatal(err)
	}
	if end := l.Frontiers().LogEnd; end != 16 {
		t.Errorf("the log ends at %d, want 16", end)
	}
}

// appendKeyed appends n records whose keys are their offsets.
func appendKeyed(t *testing.T, s *oncelog.Store, first int64, n int, wait bool) {
	t.Helper()
	for offset := first; offset < first+int64(n); offset++ {
		var build batch.Builder
		build.Reset(nil, batch.Plain)
		build.Add(1, fmt.Append(nil, offset), make([]byte, 300))
		b, err := build.Finish()
		if err != nil {
			t.Fatal(err)
		}
		a, err := s.Append(t.Context(), oncelog.TopicPartition{Topic: "a"}, b, oncelog.AppendOptions{NoWait: !wait})
		if err != nil || a.BaseOffset != offset {
			t.Fatalf("appended at %d, %v, want %d", a.BaseOffset, err, offset)
		}
	}
}

// keyedRecords returns the keys of the topic, which must be 0, 1, 2 …
func keyedRecords(t *testing.T, s *oncelog.Store) (keys []string) {
	t.Helper()
	r, err := s.NewReader(oncelog.ReaderOptions{Topic: "a"})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	for record, err := range r.Records(t.Context()) {
		if err != nil {
			t.Fatal(err)
		}
		if want := fmt.Sprint(len(keys)); string(record.Key) != want || record.Offset != int64(len(keys)) {
			t.Fatalf("record %s at offset %d, want %s", record.Key, record.Offset, want)
		}
		keys = append(keys, string(record.Key))
	}
	return keys
}
