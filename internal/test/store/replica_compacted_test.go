package store

import (
	"bytes"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/log"
)

// batchesOf returns the raw batches of a log, from its start on.
func batchesOf(t *testing.T, l *log.Log) (all [][]byte) {
	t.Helper()
	for at := l.Frontiers().LogStart; at < l.Frontiers().LogEnd; {
		f, err := l.Read(at, log.ReadOptions{Replica: true})
		if err != nil {
			t.Fatal(err)
		}
		for b := range f.Batches() {
			all = append(all, bytes.Clone(b))
		}
		at = f.NextOffset()
		f.Close()
	}
	return all
}

// Logs that Kafka compacted have gaps between batches. A replica must store such a log
// unchanged, and keep it after a crash, also in a compacted topic.
func TestAppendReplica_Compacted(t *testing.T) {
	leader, err := oncelog.Open(fixturesDir+"/compact/data", oncelog.Options{ReadOnly: true})
	if err != nil {
		t.Fatal(err)
	}
	defer leader.Close(t.Context())
	from, err := owner.Inside(leader).Log(oncelog.TopicPartition{Topic: "kv"})
	if err != nil {
		t.Fatal(err)
	}
	want, gaps := batchesOf(t, from), 0
	for _, level := range []oncelog.Durability{oncelog.DurabilityFsync, oncelog.DurabilityOS} {
		t.Run(level.String(), func(t *testing.T) {
			mem := oncelog.NewMemFS()
			o := oncelog.Options{FS: mem, Durability: level}
			s, err := oncelog.Open("data", o)
			if err != nil {
				t.Fatal(err)
			}
			tp := oncelog.TopicPartition{Topic: "kv"}
			if err := s.CreateTopic(t.Context(), "kv", oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact}); err != nil {
				t.Fatal(err)
			}
			l, err := owner.Inside(s).Log(tp)
			if err != nil {
				t.Fatal(err)
			}
			for len(want) > 0 { // several at once, as a follower gets them
				var raw []byte
				n := min(3, len(want))
				for _, b := range want[:n] {
					raw = append(raw, b...)
				}
				end := l.Frontiers().LogEnd
				a, err := l.AppendReplica(t.Context(), raw, log.ReplicaOptions{})
				if err != nil {
					t.Fatal(err)
				}
				if a.BaseOffset > end {
					gaps++
				}
				want = want[n:]
			}
			want = batchesOf(t, from)
			same := func(what string, l *log.Log) {
				t.Helper()
				got := batchesOf(t, l)
				if len(got) != len(want) {
					t.Fatalf("%s: %d batches, want %d", what, len(got), len(want))
				}
				for i := range got {
					if !bytes.Equal(got[i], want[i]) {
						t.Errorf("%s: batch %d differs", what, i)
					}
				}
			}
			same("live", l)
			if err := s.Sync(t.Context()); err != nil {
				t.Fatal(err)
			}
			o.FS = mem.CrashClone(oncelog.CrashOptions{})
			defer s.Close(t.Context())
			again, err := oncelog.Open("data", o)
			if err != nil {
				t.Fatal(err)
			}
			defer again.Close(t.Context())
			if l, err = owner.Inside(again).Log(tp); err != nil {
				t.Fatal(err)
			}
			same("after a loss of power", l)
		})
	}
	if gaps == 0 {
		t.Error("the log has no gap")
	}
}
