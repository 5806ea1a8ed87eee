package store

import (
	"bytes"
	"errors"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// TestAppendReplica_CompactedRolls copies a log with gaps into several segments. It must be the
// same in the store, after a crash and after a clean close. A topic that is not compacted must
// refuse it.
func TestAppendReplica_CompactedRolls(t *testing.T) {
	leader, err := oncelog.Open(fixturesDir+"/compact/data", oncelog.Options{ReadOnly: true})
	if err != nil {
		t.Fatal(err)
	}
	defer leader.Close(t.Context())
	kv := oncelog.TopicPartition{Topic: "kv"}
	from, err := owner.Inside(leader).Log(kv)
	if err != nil {
		t.Fatal(err)
	}
	all := batchesOf(t, from)
	for name, o := range map[string]oncelog.Options{
		"fsync": {}, "os": {Durability: oncelog.DurabilityOS}, "direct": {Direct: true},
	} {
		t.Run(name, func(t *testing.T) {
			mem := vfs.NewMem()
			o.FS = mem
			s, err := oncelog.Open("d", o)
			if err == nil {
				err = errors.Join(s.CreateTopic(t.Context(), "kv", oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact, SegmentBytes: 8000}),
					s.CreateTopic(t.Context(), "plain", oncelog.TopicConfig{}))
			}
			if err != nil {
				t.Fatal(err)
			}
			refused := 0
			for rest := all; len(rest) > 0; {
				n := min(3, len(rest))
				raw := bytes.Clone(rest[0])
				for _, b := range rest[1:n] {
					raw = append(raw, b...)
				}
				rest = rest[n:]
				for _, tp := range []oncelog.TopicPartition{kv, {Topic: "plain"}} {
					l, err := owner.Inside(s).Log(tp)
					if err != nil {
						t.Fatal(err)
					}
					_, err = l.AppendReplica(t.Context(), raw, log.ReplicaOptions{})
					if tp == kv && err != nil || err != nil && !errors.Is(err, log.ErrUnexpectedOffset) {
						t.Fatal(err)
					}
					if err != nil {
						refused++
					}
				}
			}
			if refused == 0 {
				t.Error("a topic that is not compacted took gaps")
			}
			same := func(s *oncelog.Store) {
				t.Helper()
				l, err := owner.Inside(s).Log(kv)
				if err != nil {
					t.Fatal(err)
				}
				got := batchesOf(t, l)
				if !bytes.Equal(bytes.Join(got, nil), bytes.Join(all, nil)) {
					t.Errorf("%d batches of %d, or others", len(got), len(all))
				}
			}
			same(s)
			killed := mem.KillClone()
			if err := s.Close(t.Context()); err != nil {
				t.Fatal(err)
			}
			for _, mem := range []*vfs.Mem{killed, mem, killed} {
				o.FS = mem
				s, err := oncelog.Open("d", o)
				if err != nil {
					t.Fatal(err)
				}
				same(s)
				if err := s.Close(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
		})
	}
}
