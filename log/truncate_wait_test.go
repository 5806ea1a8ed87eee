package log

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/log/internal/frontier"
)

// TestAppend_TruncatedIsNotAcknowledged truncates an append that waits to be durable. Another
// append gets its offset and becomes durable.
func TestAppend_TruncatedIsNotAcknowledged(t *testing.T) {
	eitherWay(t, Config{}, func(t *testing.T, b *bed) {
		b.replicated()
		b.replicate(plain(1, "stays"), ReplicaOptions{})
		b.replicate(plain(1, "goes"), ReplicaOptions{NoWait: true})
		late := b.l.front.EndTarget() // as an append that has been published and will wait a little later
		stays := frontier.Target{Offset: 1, Generation: late.Generation}
		if err := b.l.Truncate(t.Context(), 1); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			if err := b.l.waitDurable(t.Context(), late); !errors.Is(err, ErrTruncated) {
				t.Errorf("truncated: %v", err)
			}
			if err := b.l.waitDurable(t.Context(), stays); err != nil {
				t.Errorf("left in place: %v", err)
			}
			b.replicate(plain(2, "takes its place"), ReplicaOptions{})
		}
		if err := b.l.Sync(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// TestTruncate_WakesWaiters checks that an append that waits for a flush returns when it is
// truncated, and not only after the flush.
func TestTruncate_WakesWaiters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newDirectBed(t, Config{})
		b.replicated()
		b.l.flushMu.Lock() // a flush is in progress
		defer b.l.flushMu.Unlock()
		done := make(chan error, 1)
		v := plain(1, "goes")
		v.Stamp(0, 0)
		go func() {
			_, err := b.l.AppendReplica(context.Background(), v, ReplicaOptions{})
			done <- err
		}()
		synctest.Wait()
		b.l.appendMu.Lock()
		b.l.front.Truncate(0)
		b.l.appendMu.Unlock()
		if err := <-done; !errors.Is(err, ErrTruncated) {
			t.Errorf("ended with %v", err)
		}
	})
}

// TestRead_DuringTruncation checks that reads, copies and lookups below the offset of a
// truncation are not disturbed by it.
func TestRead_DuringTruncation(t *testing.T) {
	sample.Slow(t)
	for _, level := range []Durability{DurabilityOS, DurabilityFsync} {
		c := Config{SegmentBytes: 4000, IndexIntervalBytes: 100, Durability: level}
		t.Run(level.String(), func(t *testing.T) {
			eitherWay(t, c, readersBesideTruncation)
		})
	}
}

func readersBesideTruncation(t *testing.T, b *bed) {
	b.o.Events = nil
	b.replicated()
	for range 40 {
		b.replicate(plain(1, "stays"), ReplicaOptions{})
	}
	b.l.AdvanceHighWatermark(40)
	var group sync.WaitGroup
	stop := make(chan struct{})
	loop := func(f func()) {
		group.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
					f()
				}
			}
		})
	}
	loop(func() { b.readWhole(0, 40, ReadOptions{Isolation: ReadCommitted}) })
	loop(func() {
		end := b.l.Frontiers().LogEnd
		b.readWhole(end-1, end, ReadOptions{Replica: true, Unchecked: true})
	})
	loop(func() { lookUp(t, b.l) })
	loop(func() {
		if _, err := b.l.Checkpoint(context.Background()); err != nil {
			t.Error(err)
		}
		if f := b.l.Frontiers(); f.LastStable > f.HighWatermark || f.HighWatermark > f.LogEnd {
			t.Errorf("%+v", f)
		}
	})
	for i := range 60 {
		for range 30 {
			b.replicate(plain(1, "goes, after a while, and others come"), ReplicaOptions{NoWait: true})
		}
		if err := b.l.Truncate(context.Background(), 40+int64(i%5)); err != nil {
			t.Error(err)
			break
		}
	}
	close(stop)
	group.Wait()
}

// replicated opens the log again as a replicated one, whose high watermark the test moves.
func (b *bed) replicated() {
	b.t.Helper()
	b.o.Replicated = true
	b.reopen()
}

// replicate appends a batch as a leader stored it.
func (b *bed) replicate(v batch.Batch, o ReplicaOptions) {
	b.t.Helper()
	v = batch.Batch(bytes.Clone(v))
	v.Stamp(b.l.Frontiers().LogEnd, 0)
	if _, err := b.l.AppendReplica(context.Background(), v, o); err != nil {
		b.t.Fatal(err)
	}
}

// readWhole reads [from, to) in one call, and expects whole batches. For replica reads the log
// end may have been lowered.
func (b *bed) readWhole(from, to int64, o ReadOptions) {
	f, err := b.l.Read(from, o)
	if o.Replica && errors.Is(err, ErrOffsetOutOfRange) {
		return
	}
	if err != nil {
		b.t.Errorf("read from %d: %v", from, err)
		return
	}
	defer f.Close()
	next := from
	for v := range f.Batches() {
		if err := v.Check(); err != nil || v.BaseOffset() != next {
			b.t.Errorf("read from %d: batch at %d, %v", from, v.BaseOffset(), err)
		}
		next = v.NextOffset()
	}
	if next == from && !o.Replica {
		b.t.Errorf("nothing at %d", from)
	}
}
