package manager_test

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/tier/membucket"
)

// divert sends the requests with the numbers [from, to) to another bucket. It returns the number of requests so far.
func (s *store) divert(wrong *membucket.Bucket, from, to int) (requests *int) {
	requests = new(int)
	s.bucket.SetFaults(func(membucket.Request) (f membucket.Fault) {
		if from <= *requests && *requests < to {
			f.Elsewhere = wrong
		}
		*requests++
		return f
	})
	return requests
}

// busyStore returns a store with restore points that has segments to upload and release, and an old copy of its bucket.
func busyStore(t *testing.T) (*store, *membucket.Bucket) {
	w := newWorld(t)
	w.bucket.SetPageSize(1000)
	o := w.options(oncelog.NewMemFS())
	o.Tier.RestorePointInterval = 0
	s := w.used(w.createWith("data", o))
	stale := w.bucket.Clone()
	w.used(s).fill(perSegment)
	return s, stale
}

func wrongBuckets(stale *membucket.Bucket) map[string]*membucket.Bucket {
	return map[string]*membucket.Bucket{"empty": membucket.New(), "stale": stale}
}

// restored returns a store from the newest point.
func (s *store) restored() *store {
	s.w.t.Helper()
	files := oncelog.NewMemFS()
	_, err := oncelog.Restore(s.w.t.Context(), s.w.bucket, s.dir, oncelog.RestoreOptions{FS: files, Now: s.w.time})
	check(s.w.t, err)
	return s.on(files)
}

func TestProof_BucketIsSwappedAtAnyRequest(t *testing.T) {
	sample.Slow(t)
	s, _ := busyStore(t)
	requests := s.divert(nil, 0, 0)
	s.sync()
	for _, kind := range []string{"empty", "stale"} {
		for from := range *requests {
			for _, count := range []int{2, 4, math.MaxInt32} {
				t.Run(fmt.Sprintf("%s/%d/%d", kind, from, count), func(t *testing.T) {
					s, stale := busyStore(t)
					wrong := wrongBuckets(stale)[kind]
					s.divert(wrong, from, from+count)
					for range 2 {
						_ = s.SyncTier(t.Context()) // it fails, unless no request depends on the bucket
					}
					if count == math.MaxInt32 { // nothing that it has put there convinces the next opening
						s.close()
						s = s.with(wrong, false)
						if err := s.SyncTier(t.Context()); !errors.Is(err, oncelog.ErrTierOwner) {
							t.Errorf("a start with the wrong bucket gets %v", err)
						}
						s.close()
						s = s.on(s.fs())
					}
					s.sync()
					s.has(0)
					s.restored().has(0)
					if local := s.partition().Tier().LocalStart; local != 7*perSegment || s.count(oncelog.EventTierForked) > 0 {
						t.Errorf("the disk has the offsets from %d on; the events are %v", local, *s.events)
					}
				})
			}
		}
	}
}

func TestProof_WrongBucketIsReportedAndLeftAlone(t *testing.T) {
	for _, kind := range []string{"empty", "stale"} {
		for _, accept := range []bool{false, true} { // it applies only at startup
			s, stale := busyStore(t)
			s.close()
			s = s.with(s.w.bucket.Handle(), accept)
			s.deleteBelow(perSegment)
			s.sync()
			s.fill(2 * perSegment)
			wrong := wrongBuckets(stale)[kind]
			before, local := wrong.Names(), s.partition().Tier().LocalStart
			s.divert(wrong, 0, math.MaxInt)
			s.w.pass(2 * delay)
			for _, err := range []error{s.SyncTier(t.Context()), s.CheckTier(t.Context()), s.Metrics().Tier.Err} {
				if !errors.Is(err, oncelog.ErrTierOwner) {
					t.Errorf("%s: got %v", kind, err)
				}
			}
			if !slices.Equal(wrong.Names(), before) || s.partition().Tier().LocalStart != local || s.count(oncelog.EventTierFailed) == 0 {
				t.Errorf("%s: it has %q, the partition %+v", kind, wrong.Names(), s.partition().Tier())
			}
			s.bucket.SetFaults(nil)
			s.sync()
			s.has(perSegment)
			check(t, s.Metrics().Tier.Err)
		}
	}
}

// renamed is a bucket at another address.
type renamed struct{ *membucket.Bucket }

func (renamed) String() string { return "mem://other" }

func TestAdmit_StoreWithoutSegmentsMovesOnlyToAnotherAddress(t *testing.T) {
	w := newWorld(t)
	s := w.create()
	s.fill(2 * perSegment)
	s.close()
	mountPoint := membucket.New()
	s = s.with(mountPoint, false)
	if err := s.SyncTier(t.Context()); !errors.Is(err, oncelog.ErrTierOwner) || len(mountPoint.Names()) > 0 {
		t.Errorf("the mount point has %q: %v", mountPoint.Names(), err)
	}
	s.close()
	o := s.options
	o.Tier.Bucket = renamed{membucket.New()}
	s = w.open(s.dir, o, s.values)
	s.sync()
	s.has(0)
}
