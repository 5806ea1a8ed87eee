package store

import (
	"errors"
	"runtime"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// sendAsync sends an id as its own key and value.
func sendAsync(t *testing.T, p *oncelog.Producer, id string, wantRepeat bool) oncelog.Ack {
	t.Helper()
	ack, isRepeat, err := p.SendOnceAsync(t.Context(), "t", id, message(id, id))
	if err != nil || isRepeat != wantRepeat {
		t.Fatalf("SendOnceAsync of %q returns isRepeat %t and %v, want %t", id, isRepeat, err, wantRepeat)
	}
	return ack
}

func TestSendOnceAsync_OneFlushForAllPartitions(t *testing.T) {
	s := newStore(t, 20, oncelog.Options{Manual: true})
	p := newProducer(t, s, oncelog.ProducerOptions{Linger: time.Hour})
	before := s.Metrics().JournalFlushes
	var acks []oncelog.Ack
	for n := range 500 {
		acks = append(acks, sendAsync(t, p, strconv.Itoa(n), false))
	}
	next := map[oncelog.TopicPartition]int64{}
	for n, ack := range acks {
		r := must(ack.Record(t.Context()))
		if r.Offset != next[r.TopicPartition] || string(r.Value) != strconv.Itoa(n) {
			t.Fatalf("event %d has the record %+v", n, r)
		}
		next[r.TopicPartition]++
	}
	if flushes := s.Metrics().JournalFlushes - before; flushes != 1 {
		t.Errorf("500 events took %d flushes", flushes)
	}
}

func TestSendOnceAsync_WithoutWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newOnceBed(t, oncelog.Options{OnceWindow: time.Second}, oncelog.TopicConfig{})
		sendAsync(t, b.producer, "a", false)
		sendAsync(t, b.producer, "a", true)
		time.Sleep(2 * time.Second)
		wantStoredValues(t, b.Store, "a")
		if ids := b.Metrics().OnceIDs; ids != 0 {
			t.Errorf("%d ids are left after the window", ids)
		}

		sendAsync(t, b.producer, "a", false)
		repeat := sendAsync(t, b.producer, "a", true)
		succeed(t, b.DeleteTopic(t.Context(), "t"))
		succeed(t, b.CreateTopic(t.Context(), "t", oncelog.TopicConfig{}))
		must(sendAsync(t, b.producer, "a", false).Wait(t.Context()))
		if _, err := repeat.Wait(t.Context()); !errors.Is(err, oncelog.ErrUnknownPartition) {
			t.Errorf("the repeat of a lost original returns %v", err)
		}
	})
}

func TestAck_Record(t *testing.T) {
	ctx := t.Context()
	b := newOnceBed(t, oncelog.Options{}, oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete | oncelog.CleanupCompact, SegmentBytes: 256})
	p := newProducer(t, b.Store, oncelog.ProducerOptions{Linger: time.Hour, Compression: batch.CodecGzip})
	want := func(ack oncelog.Ack, value string, wantErr error) {
		t.Helper()
		r, err := ack.Record(ctx)
		if !errors.Is(err, wantErr) || (err == nil && string(r.Value) != value) {
			t.Errorf("Record returns %+v and %v, want %q and %v", r, err, value, wantErr)
		}
	}
	want(oncelog.Ack{}, "", oncelog.ErrNotSent)
	acks := must(p.SendAndWait(ctx, "t", message("a", "0"), message("b", "1"), message("b", "2")))
	owned := must(acks[1].Record(ctx))
	for range 5 {
		acks = append(acks, must(p.SendAndWait(ctx, "t", message("c", "3")))...)
	}
	must(b.Compact(ctx, partition(0), oncelog.CompactOptions{}))
	must(must(b.Find(partition(0))).DeleteRecords(ctx, 1))
	for _, n := range []int{0, 1, 3} {
		want(acks[n], "", oncelog.ErrOffsetOutOfRange)
	}
	want(acks[2], "2", nil)

	tx := must(newProducer(t, b.Store, oncelog.ProducerOptions{TransactionalID: "x"}).Begin(ctx))
	want(must(tx.Send(ctx, "t", message("d", "ongoing"))), "ongoing", nil)
	want(must(p.Send(ctx, "t", message("e", "behind it"))), "behind it", nil)
	if string(owned.Value) != "1" {
		t.Errorf("a record that the caller owns has changed to %q", owned.Value)
	}
}

// Two callers wait for a flush that hangs, so that the later ones share batches. Each must get its own offset.
func TestSendAndWait_SharesBatches(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // A yield then lets the other callers run.
	synctest.Test(t, func(t *testing.T) {
		const callers = 64
		disk := faultfs.New(oncelog.NewMemFS(), faultfs.Plan{})
		s := newStore(t, 1, oncelog.Options{FS: disk})
		p := newProducer(t, s, oncelog.ProducerOptions{Linger: time.Hour})
		must(p.SendAndWait(t.Context(), "t", message("", "first")))
		synctest.Wait()
		resume := make(chan struct{})
		disk.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
			if op.Kind == faultfs.Sync {
				<-resume
			}
			return nil
		}})
		var calls sync.WaitGroup
		for n := range callers {
			calls.Go(func() {
				acks := must(p.SendAndWait(t.Context(), "t", message("", strconv.Itoa(n))))
				if r := must(acks[0].Record(t.Context())); string(r.Value) != strconv.Itoa(n) {
					t.Errorf("caller %d has got the offset of %s", n, r.Value)
				}
			})
		}
		synctest.Wait()
		close(resume)
		calls.Wait()
		if batches := s.Metrics().Appends; batches > callers/2 {
			t.Errorf("%d callers have appended %d batches", callers, batches)
		}
	})
}
