package txn

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log"
)

// TestAbort_TransactionEnded: Abort returns an error if the producer ended the
// transaction first, because it may be committed.
func TestAbort_TransactionEnded(t *testing.T) {
	b := newBed(t, Options{})
	b.level = log.DurabilityFsync
	p := producer(4000, 0)
	var armed atomic.Bool
	b.reopenState(faultfs.New(b.fs, faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind != faultfs.Sync || !armed.Swap(false) {
			return nil
		}
		// Abort waits for this flush, with what it has seen.
		go b.end("x", p, true)
		for d, err := b.c.described("x"); err == nil && d.State != CompleteCommit; d, err = b.c.described("x") {
			time.Sleep(time.Millisecond)
		}
		return nil
	}}))
	b.init("x")
	b.mustSend("x", p, part("t", 0), 0, 1)
	armed.Store(true)
	b.want(b.c.Abort(ctx, "x"), ErrInvalidState, "abort")
	b.wantVisible(part("t", 0), "0")
}

// TestReadOnly: a read-only coordinator aborts no transaction on request, even if the
// logs are writable.
func TestReadOnly(t *testing.T) {
	b := newBed(t, Options{})
	p := b.init("x")
	b.mustSend("x", p, part("t", 0), 0, 1)
	b.smuggle(producer(7, 0), part("t", 1), 0)
	b.c.Close()
	h := Hanging{Partition: part("t", 1), Producer: producer(7, 0)}
	b.want(b.c.Abort(ctx, "x"), ErrClosed, "abort, closed")
	b.want(b.c.EndHanging(ctx, h), ErrClosed, "end what hangs, closed")
	b.o.ReadOnly = true
	b.open()
	b.want(b.c.Abort(ctx, "x"), log.ErrReadOnly, "abort")
	b.want(b.c.EndHanging(ctx, h), log.ErrReadOnly, "end what hangs")
	if b.state("x") != Ongoing || b.logs[part("t", 1)].Frontiers().LogEnd != 1 {
		t.Errorf("x is %s, t-1 ends at %d", b.state("x"), b.logs[part("t", 1)].Frontiers().LogEnd)
	}
}

// TestEndHanging_NextTransaction: if the hanging transaction has ended and its producer
// has begun another one, EndHanging does not abort that one.
func TestEndHanging_NextTransaction(t *testing.T) {
	b := newBed(t, Options{})
	p := b.init("x")
	b.smuggle(p, part("t", 1), 0)
	hanging, err := b.c.Hanging(ctx, time.Nanosecond)
	if err != nil || len(hanging) != 1 {
		t.Fatalf("%+v, %v", hanging, err)
	}
	b.want(b.c.EndHanging(ctx, hanging[0]), nil, "end")
	b.mustSend("x", p, part("t", 0), 0, 1)
	b.mustSend("x", p, part("t", 1), 1, 1)
	b.want(b.c.EndHanging(ctx, hanging[0]), ErrInvalidState, "end once more")
	b.mustEnd("x", p, true)
	b.wantVisible(part("t", 0), "0")
	b.wantVisible(part("t", 1), "1")
}
