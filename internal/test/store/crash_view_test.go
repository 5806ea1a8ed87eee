package store

import (
	"fmt"
	"slices"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
)

// shownIn returns what a store shows at ReadCommitted, as "partition/value", and what group g
// committed.
func shownIn(t *testing.T, mem *vfs.Mem, o oncelog.Options) (all []string) {
	t.Helper()
	o.FS = mem
	s, err := oncelog.Open("d", o)
	if err != nil {
		t.Fatal(err)
	}
	r, err := s.NewReader(oncelog.ReaderOptions{Topic: "a", Isolation: oncelog.ReadCommitted})
	if err != nil {
		t.Fatal(err)
	}
	for record, err := range r.Records(t.Context()) {
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, fmt.Sprint(record.Index, "/", string(record.Value)))
	}
	r.Close()
	committed, err := s.Groups().Fetch(t.Context(), nil, "g", []oncelog.TopicPartition{{Topic: "a"}}, true)
	if err != nil {
		t.Fatal(err)
	}
	all = append(all, fmt.Sprint("committed ", committed[0].Offset, " ", committed[0].Err))
	if err := s.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	slices.Sort(all)
	return all
}

// TestReadOnly_CrashedStore kills a store at each file operation of some transactions, and
// opens it read-only and then for writing. Both must show the same transactions, each
// completely.
func TestReadOnly_CrashedStore(t *testing.T) {
	sample.Slow(t)
	for name, o := range map[string]oncelog.Options{"journal": {}, "direct": {Direct: true}} {
		for _, power := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " power lost ", power), func(t *testing.T) {
				fsys := newCrashes(power, "")
				running := o
				running.FS, running.Manual = fsys, true
				s, err := oncelog.Open("d", running)
				if err != nil {
					t.Fatal(err)
				}
				if err := s.CreateTopic(t.Context(), "a", oncelog.TopicConfig{Partitions: 3}); err != nil {
					t.Fatal(err)
				}
				p, err := s.NewProducer(t.Context(), oncelog.ProducerOptions{TransactionalID: "p"})
				if err != nil {
					t.Fatal(err)
				}
				fsys.watch()
				for i := range 4 {
					tx, err := p.Begin(t.Context())
					if err != nil {
						t.Fatal(err)
					}
					for n := range 6 {
						if _, err := tx.Send(t.Context(), "a", oncelog.Message{Key: fmt.Append(nil, n), Value: fmt.Append(nil, i)}); err != nil {
							t.Fatal(err)
						}
					}
					if err := tx.SendOffsets(t.Context(), "g", oncelog.OffsetOf(oncelog.TopicPartition{Topic: "a"}, int64(i+1))); err != nil {
						t.Fatal(err)
					}
					if i%2 == 0 {
						err = tx.Commit(t.Context())
					} else {
						err = tx.Abort(t.Context())
					}
					if err != nil {
						t.Fatal(err)
					}
				}
				crashed := fsys.stop()
				if len(crashed) < 5 {
					t.Fatalf("%d crashes", len(crashed))
				}
				for i, left := range crashed {
					look, write := o, o
					look.ReadOnly = true
					got := shownIn(t, left, look)
					want := shownIn(t, left, write)
					if !slices.Equal(got, want) || len(want)%6 != 1 {
						t.Errorf("crash %d: read-only %v, recovered %v", i, got, want)
					}
				}
			})
		}
	}
}
