package upkeep

import (
	"errors"
	"os"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/log"
)

func TestWrite_LastingDamageDoesNotFillTheBucket(t *testing.T) {
	const each = 16 << 10
	s := newSite(t, true, oncelog.TopicConfig{SegmentBytes: each})
	s.after(time.Minute)
	s.fill(quiet, 3*each, each/4)
	must(t, s.Close(ctx))
	f, err := s.options.FS.OpenFile("data/orders-1/00000000000000000000.log", os.O_RDWR, 0)
	must(t, err)
	_, err = f.WriteAt([]byte("rotten"), each/2+1000)
	must(t, errors.Join(err, f.Close()))
	s.open()
	p, err := s.Find(orders)
	must(t, err)
	for range 40 {
		_, err := p.DeleteRecords(ctx, -1)
		must(t, err)
		s.fill(orders, each, each/4)
		s.now.Add(time.Hour.Milliseconds())
		if err := s.SyncTier(ctx); !errors.Is(err, log.ErrCorrupt) {
			t.Fatalf("got %v, want the damage", err)
		}
	}
	if packs := s.objects("packs"); len(packs) > 8 {
		t.Errorf("the bucket has %d packs for a store with one point and a few segments", len(packs))
	}
	damaged, err := s.Find(quiet)
	must(t, err)
	_, err = damaged.DeleteRecords(ctx, -1)
	must(t, err)
	s.after(time.Minute)
	s.checkRestores()
}

// A store writes points all the time, so an erasure that has to wait for one has not failed.
func TestWrite_ErasureWaitsForAPoint(t *testing.T) {
	const first = "data/orders-0/00000000000000000000.log"
	s := newSite(t, true, oncelog.TopicConfig{SegmentBytes: 1 << 10})
	s.options.Events = func(e oncelog.Event) {
		if e.Kind == storage.EventMaintenanceFailed {
			t.Errorf("%v", e)
		}
	}
	s.restart()
	s.fill(orders, 4<<10, 512)
	l, err := owner.Inside(s.Store).Log(orders)
	must(t, err)
	point := owner.Inside(l).BeginCopy()
	_, err = l.DeleteRecords(ctx, -1)
	must(t, err)
	s.Work(ctx)
	_, err = s.options.FS.Stat(first)
	must(t, err)
	point.End()
	s.Work(ctx)
	if _, err := s.options.FS.Stat(first); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("after the point, the deleted segment is still there: %v", err)
	}
}
