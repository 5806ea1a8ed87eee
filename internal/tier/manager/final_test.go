package manager_test

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/internal/tier/membucket"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// The tests of this file take something from the disk. The bucket must keep its objects.

func (s *store) keepLocal() *store {
	check(s.w.t, s.change(func(c *oncelog.TopicConfig) { c.LocalRetentionBytes = 0 }))
	return s
}

func (s *store) releaseAll() {
	check(s.w.t, s.change(func(c *oncelog.TopicConfig) { c.LocalRetentionBytes = 1 }))
}

// linger lets a store work for several delays, whatever errors it has.
func (s *store) linger() {
	for range 4 {
		_ = s.SyncTier(s.w.t.Context())
		s.w.pass(2 * delay)
	}
}

// keeps checks that the bucket still has some objects.
func (w *world) keeps(objects []string) {
	w.t.Helper()
	for _, name := range objects {
		if _, found := w.bucket.Content(name); !found {
			w.t.Fatalf("%s was deleted", name)
		}
	}
}

// removeDir removes a directory of a closed store.
func (s *store) removeDir(name string) {
	dir := filepath.Join(s.dir, name)
	entries, err := s.fs().ReadDir(dir)
	check(s.w.t, err)
	for _, e := range entries {
		check(s.w.t, s.fs().Remove(filepath.Join(dir, e.Name())))
	}
	check(s.w.t, s.fs().Remove(dir))
}

func (s *store) repair() {
	s.w.t.Helper()
	_, err := oncelog.Repair(s.w.t.Context(), s.dir, oncelog.RepairOptions{FS: s.fs(), Apply: true})
	check(s.w.t, err)
}

func TestFinal_ShortLogIsRefusedAndServed(t *testing.T) {
	for _, released := range []bool{false, true} {
		for _, pointsKnow := range []bool{false, true} { // whether the recovery points show the loss too
			t.Run(fmt.Sprint(released, pointsKnow), func(t *testing.T) {
				w := newWorld(t)
				s := w.create().keepLocal()
				s.fill(perSegment + 1)
				s = s.restart()
				old := s.fs().KillClone()
				if s.fill(4 * perSegment); released {
					s.releaseAll()
				}
				s.sync()
				s.close()
				points, mark := s.file("recovery-point-offset-checkpoint"), s.file(".kafka_cleanshutdown")
				if s.rollBack("events-0", old); pointsKnow {
					check(t, vfs.Replace(s.fs(), "data/recovery-point-offset-checkpoint", []byte(points)))
					check(t, vfs.Replace(s.fs(), "data/.kafka_cleanshutdown", []byte(mark)))
				}
				objects := w.objects()
				s.values = s.values[:5*perSegment]

				s = s.on(s.fs())
				for _, next := range []func() *store{
					func() *store { _ = s.Reopen(t.Context(), events); return s },
					func() *store { return s.restart() },
					func() *store { return s.on(s.fs().KillClone()) },
					func() *store { return s },
				} {
					if err := s.add(); !errors.Is(err, oncelog.ErrCorrupt) {
						t.Fatalf("an append returns %v", err)
					}
					s.has(0)
					s.linger()
					w.keeps(objects)
					s = next()
				}
			})
		}
	}
}

// The old copy of the partition ends in two transactions, whose markers only the bucket has.
func TestFinal_ShortLogKeepsOutcomes(t *testing.T) {
	w, ctx := newWorld(t), t.Context()
	s := w.create().keepLocal()
	var txns []*oncelog.Txn
	for _, value := range []string{"aborted", "committed"} {
		producer, err := s.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: value})
		check(t, err)
		tx, err := producer.Begin(ctx)
		check(t, err)
		_, err = tx.SendTo(ctx, events, oncelog.Message{Value: []byte(value)})
		check(t, errors.Join(err, producer.Flush(ctx)))
		txns = append(txns, tx)
	}
	old := s.fs().KillClone()
	check(t, errors.Join(txns[0].Abort(ctx), txns[1].Commit(ctx)))
	s.fill(3 * perSegment)
	s = s.restart()
	s.sync()
	want := append([]string{"committed"}, s.values[:s.partition().Tier().End-4]...)
	s.close()
	s.rollBack("events-0", old)

	s = s.on(s.fs())
	reader, err := s.NewReader(oncelog.ReaderOptions{Partitions: []oncelog.TopicPartition{events}, Isolation: oncelog.ReadCommitted})
	check(t, err)
	defer reader.Close()
	var got []string
	for r, err := range reader.Records(ctx) {
		check(t, err)
		got = append(got, string(r.Value))
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %.9q, want %.9q", got, want)
	}
}

// The partition is replaced by that of a copy, which has given the same offsets to other records.
func TestFinal_LogWithOtherRecordsIsRefused(t *testing.T) {
	for _, count := range []int{2 * perSegment, 6 * perSegment} {
		w := newWorld(t)
		s := w.create().keepLocal().restart()
		twin := s.on(s.fs().KillClone())
		twin.fill(count)
		twin.close()
		s.fill(4*perSegment + 1)
		s.sync()
		s.close()
		s.rollBack("events-0", twin.fs())
		objects := w.objects()

		s = s.on(s.fs())
		s.releaseAll()
		s.linger()
		w.keeps(objects)
		if _, err := owner.Inside(s.Store).Log(events); !errors.Is(err, tier.ErrOtherRecords) || !errors.Is(s.add(), oncelog.ErrCorrupt) {
			t.Errorf("with %d other records the partition has the error %v", count, err)
		}
		if p, err := s.Find(events); err == nil {
			if _, err := p.Read(0, log.ReadOptions{}); err == nil {
				t.Error("a reader gets the other records")
			}
		}
	}
}

func TestFinal_LocalDamageIsReadFromBucket(t *testing.T) {
	w := newWorld(t)
	s := w.create().keepLocal()
	s.fill(4*perSegment + 1)
	s.sync()
	s.close()
	name := fmt.Sprintf("events-0/%020d.log", perSegment)
	content := []byte(s.file(name))
	content[400] ^= 0xff
	check(t, vfs.Replace(s.fs(), filepath.Join(s.dir, name), content))
	s.on(s.fs()).has(0)
}

// Each subset of the small files is lost, all at once or one after the other.
func TestFinal_LostFilesKeepHistory(t *testing.T) {
	files := []string{"oncelog.manifest", "events-0/leader-epoch-checkpoint", "log-start-offset-checkpoint", "recovery-point-offset-checkpoint"}
	for set := 1; set < 1<<len(files); set++ {
		for _, mode := range []string{"start", "repair", "start each", "repair each"} {
			t.Run(fmt.Sprintf("%04b %s", set, mode), func(t *testing.T) {
				w := newWorld(t)
				s := w.used(w.create())
				objects := w.objects()
				s.close()
				for i, name := range files {
					if set&(1<<i) != 0 {
						check(t, s.fs().Remove(filepath.Join(s.dir, name)))
					}
					if i < len(files)-1 && !strings.HasSuffix(mode, "each") {
						continue
					}
					if strings.HasPrefix(mode, "repair") {
						s.repair()
					}
					s = s.on(s.fs())
					s.linger()
					w.keeps(objects)
					s.has(0)
					s.close()
				}
			})
		}
	}
}

func TestFinal_LostTopicKeepsSegments(t *testing.T) {
	for _, tableLost := range []bool{false, true} {
		w := newWorld(t)
		s := w.create()
		old := s.fs().KillClone()
		before := w.bucket.Clone()
		w.used(s).close()
		objects := w.objects()
		if tableLost {
			s.rollBack("__oncelog_tier-0", old)
			replaceClaims(w.bucket, before)
		}
		s.removeDir("events-0")
		check(t, s.fs().Remove("data/oncelog.manifest"))

		s = s.on(s.fs())
		check(t, s.CreateTopic(t.Context(), events.Topic, tiered))
		w.settle(s)
		w.keeps(objects)
		if m := s.Metrics().Tier; m.UnusedSegments != 3 || s.count(oncelog.EventTierUnused) == 0 {
			t.Errorf("%+v, the events %v", m, *s.events)
		}
		for _, name := range objects { // the operator gives them up
			w.bucket.Remove(name)
		}
		if w.settle(s); s.Metrics().Tier.UnusedSegments+s.Metrics().Tier.MissingSegments > 0 {
			t.Errorf("after the objects were deleted: %+v", s.Metrics().Tier)
		}
	}
}

// The table and the log both go back, and the bucket does not show it. Then the offsets are used again.
func TestFinal_OrphansWithOtherRecordsStay(t *testing.T) {
	w := newWorld(t)
	s := w.create().restart()
	s.sync()
	old, before := s.fs().KillClone(), w.bucket.Clone()
	w.used(s).close()
	objects := w.objects()
	replaceClaims(w.bucket, before)

	s.values = nil
	s = s.on(old)
	s.linger()
	s.fill(5 * perSegment)
	w.settle(s)
	w.keeps(objects)
	if m := s.Metrics().Tier; m.UnusedSegments != 3 || s.count(oncelog.EventTierForked) > 0 {
		t.Fatalf("%+v, the events %v", m, *s.events)
	}
	s.deleteBelow(3 * perSegment)
	if w.settle(s); len(w.objects()) != 2 || s.Metrics().Tier.UnusedSegments > 0 {
		t.Errorf("after their records were deleted, the bucket has %q", w.objects())
	}
}

func TestFinal_DeletionIsRecorded(t *testing.T) {
	w := newWorld(t)
	o := w.options(oncelog.NewMemFS())
	o.Transactions.StateRecords = 1
	s := w.used(w.createWith("data", o))
	s.fill(perSegment)
	s.bucket.SetFaults(failing(membucket.OpPut, ".index", membucket.Fault{Err: membucket.ErrInjected, Applied: true}))
	if s.SyncTier(t.Context()) == nil || len(w.objects()) != 8 {
		t.Fatalf("the upload should have left an orphan: %q", w.objects())
	}
	check(t, s.DeleteTopic(t.Context(), events.Topic))
	s = s.on(s.fs().CrashClone(oncelog.CrashOptions{}))
	w.settle(s)
	deletions, err := s.table().Deletions()
	if check(t, err); len(w.objects())+len(deletions) > 0 || s.count(oncelog.EventTierUnused) > 0 {
		t.Errorf("the objects %q and the deletions %v are left; the events are %v", w.objects(), deletions, *s.events)
	}
}
