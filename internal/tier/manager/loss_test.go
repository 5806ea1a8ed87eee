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
	"github.com/oncelog/oncelog/internal/tier/membucket"
	"github.com/oncelog/oncelog/internal/vfs"
)

func (s *store) file(name string) string {
	s.w.t.Helper()
	b, err := vfs.ReadFile(s.options.FS, filepath.Join(s.dir, name), 1<<20)
	check(s.w.t, err)
	return string(b)
}

// rollBack gives a partition of a closed store the files that it has in an older copy, and makes the store forget
// how long it was.
func (s *store) rollBack(partition string, old *oncelog.MemFS) {
	t, fs, dir := s.w.t, s.fs(), filepath.Join(s.dir, partition)
	entries, err := fs.ReadDir(dir)
	check(t, err)
	for _, e := range entries {
		check(t, fs.Remove(filepath.Join(dir, e.Name())))
	}
	entries, err = old.ReadDir(dir)
	check(t, err)
	for _, e := range entries {
		b, err := vfs.ReadFile(old, filepath.Join(dir, e.Name()), 8<<20)
		check(t, errors.Join(err, vfs.Replace(fs, filepath.Join(dir, e.Name()), b)))
	}
	for _, name := range []string{"recovery-point-offset-checkpoint", "replication-offset-checkpoint", ".kafka_cleanshutdown"} {
		check(t, fs.Remove(filepath.Join(s.dir, name)))
	}
}

// replaceClaims gives a bucket the claims of another one.
func replaceClaims(b, from *membucket.Bucket) {
	for _, name := range slices.Concat(b.Names(), from.Names()) {
		if content, found := from.Content(name); strings.HasPrefix(name, "claims/") && found {
			b.Set(name, content)
		} else if strings.HasPrefix(name, "claims/") {
			b.Remove(name)
		}
	}
}

func TestLoss_StateTopicIsRolledBack(t *testing.T) {
	for _, claimed := range []bool{false, true} { // whether the bucket shows that the store was further
		w := newWorld(t)
		s := w.create()
		s.fill(2*perSegment + 1)
		s.sync()
		s.sync()
		old := s.fs().KillClone()
		s.fill(2 * perSegment)
		before := w.bucket.Clone()
		s.sync()
		if s.close(); !claimed {
			replaceClaims(w.bucket, before)
		}
		s.rollBack("__oncelog_tier-0", old)
		objects := w.objects()

		s = s.on(s.fs())
		s.fill(2 * perSegment)
		for range 3 {
			if err := s.SyncTier(t.Context()); !errors.Is(err, oncelog.ErrCorrupt) {
				t.Errorf("the round returns %v, want ErrCorrupt", err)
			}
			w.pass(2 * delay)
		}
		if at, err := s.read(0); at != 2*perSegment || err == nil {
			t.Errorf("reading ends at offset %d with %v, want an error at %d", at, err, 2*perSegment)
		}
		if _, err := s.read(4 * perSegment); err != nil || s.partition().Tier().LocalStart != 6*perSegment {
			t.Errorf("after the gap: %v, %+v", err, s.partition().Tier())
		}
		if slices.ContainsFunc(objects, func(name string) bool { return !slices.Contains(w.objects(), name) }) || (s.count(oncelog.EventTierForked) == 1) != claimed {
			t.Errorf("the bucket had %q, and has %q; the events are %v", objects, w.objects(), *s.events)
		}
		s.deleteBelow(4 * perSegment)
		w.settle(s)
		s.has(4 * perSegment)
	}
}

func TestLoss_RepairLeavesHistory(t *testing.T) {
	for _, lost := range []string{"", "oncelog.manifest", "log-start-offset-checkpoint", "events-0/leader-epoch-checkpoint"} {
		w := newWorld(t)
		s := w.create()
		s.fill(3*perSegment + 1)
		s.sync()
		s.close()
		if lost != "" {
			check(t, vfs.Replace(s.fs(), filepath.Join(s.dir, lost), []byte("damaged")))
		}
		report, err := oncelog.Repair(t.Context(), s.dir, oncelog.RepairOptions{FS: s.fs(), Apply: true})
		if check(t, err); lost == "" && report.Needed() {
			t.Errorf("a sound store needs the repair %+v", report)
		}
		s = s.on(s.fs())
		w.settle(s)
		if _, err := s.read(0); err != nil || s.start() != 0 || len(w.objects()) != 6 {
			t.Errorf("without %q: %v, the log starts at %d, the objects are %q", lost, err, s.start(), w.objects())
		}
	}
}

func TestLoss_OpenedWithoutBucket(t *testing.T) {
	w := newWorld(t)
	s := w.create()
	s.fill(2*perSegment + 1)
	s.sync()
	s.close()
	o := s.options
	o.Tier = oncelog.TierOptions{}
	bare := w.open(s.dir, o, s.values)
	bare.fill(3 * perSegment)
	if err := bare.SyncTier(t.Context()); err == nil || !strings.Contains(err.Error(), "has no bucket") || bare.Metrics().Tier.Err == nil || bare.count(oncelog.EventTierFailed) != 1 {
		t.Errorf("the round returns %v, the metrics are %+v, the events %v", err, bare.Metrics().Tier, *bare.events)
	}
	if at, err := bare.read(0); at != 0 || !errors.Is(err, oncelog.ErrRemote) {
		t.Errorf("reading ends at offset %d with %v", at, err)
	}
	_, err := bare.read(2 * perSegment)
	check(t, err)
	bare.close()
	s.values = bare.values
	s = s.on(s.fs())
	s.sync()
	s.has(0)
}

// A repair puts empty batches in the place of lost segments. The bucket has some of them.
func TestLoss_RepairOfLocalSegments(t *testing.T) {
	w := newWorld(t)
	s := w.create()
	check(t, s.change(func(c *oncelog.TopicConfig) { c.LocalRetentionBytes = 0 }))
	s.fill(3*perSegment + 1)
	s.sync()
	s.fill(2 * perSegment)
	s.close()
	for _, base := range []int{2 * perSegment, 3 * perSegment} { // only the first one was uploaded
		for _, suffix := range []string{"log", "index", "timeindex"} {
			check(t, s.fs().Remove(fmt.Sprintf("%s/events-0/%020d.%s", s.dir, base, suffix)))
		}
	}
	_, err := oncelog.Repair(t.Context(), s.dir, oncelog.RepairOptions{FS: s.fs(), Apply: true})
	check(t, err)
	s = s.on(s.fs())
	check(t, s.change(func(c *oncelog.TopicConfig) { c.LocalRetentionBytes = 1 }))
	w.settle(s)
	if p := s.partition().Tier(); p.LocalStart != 5*perSegment {
		t.Fatalf("%+v", p)
	}
	_, err = s.read(4 * perSegment)
	check(t, err)
	s.values = s.values[:3*perSegment]
	s.has(0)
}

func TestLoss_MissingDirectoryNamesTheRepair(t *testing.T) {
	for _, tp := range []oncelog.TopicPartition{events, {Topic: "__oncelog_tier"}} {
		s := newWorld(t).create()
		s.close()
		s.removeDir(tp.String())
		_, err := owner.Inside(s.on(s.fs()).Store).Log(tp)
		if !errors.Is(err, oncelog.ErrPartitionMissing) || !strings.Contains(err.Error(), "'oncelog repair' with --tier") {
			t.Errorf("%s: %v", tp, err)
		}
	}
}
