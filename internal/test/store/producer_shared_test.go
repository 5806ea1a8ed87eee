package store

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"
	"weak"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/store/hook"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log"
)

// Goroutines send and flush at the same time, while syncs fail and the partition is reopened. Each sends its record
// again after a loss, so all must finish, and every record for which Flush returned nil must be stored.
func TestProducer_SharedUnderFailures(t *testing.T) {
	const senders, records = 6, 60
	ctx := t.Context()
	disk := faultfs.New(oncelog.NewMemFS(), faultfs.Plan{})
	s := newStore(t, 1, oncelog.Options{FS: disk, Direct: true})
	p := newProducer(t, s, oncelog.ProducerOptions{})
	var repairing sync.Mutex
	repair := func() {
		repairing.Lock()
		defer repairing.Unlock()
		disk.SetPlan(faultfs.Plan{})
		succeed(t, s.Reopen(ctx, partition(0)))
	}
	breakSync := func() {
		repairing.Lock()
		defer repairing.Unlock()
		disk.SetPlan(faultfs.Plan{Faults: []faultfs.Fault{{
			Kinds: []faultfs.Kind{faultfs.Sync}, Effect: faultfs.Lose, Rand: rand.New(rand.NewPCG(rand.Uint64(), 0)),
			Match: func(op faultfs.Op) bool { return strings.HasSuffix(op.Name, ".log") },
		}}})
	}
	store := func(value string) {
		for {
			_, err := p.Send(ctx, "t", message("", value))
			runtime.Gosched()
			if err == nil {
				err = p.Flush(ctx)
			}
			for errors.Is(err, oncelog.ErrOutcomeUnknown) {
				repair()
				err = p.Flush(ctx)
			}
			if err == nil {
				return
			}
			repair()
		}
	}
	var group sync.WaitGroup
	for sender := range senders {
		group.Go(func() {
			for i := range records {
				if i%10 == sender {
					breakSync()
				}
				store(fmt.Sprint(sender, "-", i))
			}
		})
	}
	group.Wait()
	repair()
	stored := map[string]bool{}
	for _, value := range valuesOf(t, s, oncelog.ReadUncommitted) {
		stored[value] = true
	}
	if len(stored) != senders*records {
		t.Errorf("%d different records are stored, want %d", len(stored), senders*records)
	}
}

// A program that reopens a failed partition and sends its records again need not ask which of them were lost.
func TestProducer_SendsAgainAfterReopen(t *testing.T) {
	ctx := t.Context()
	disk := faultfs.New(oncelog.NewMemFS(), faultfs.Plan{})
	s := newStore(t, 1, oncelog.Options{FS: disk, Direct: true, Manual: true})
	p := newProducer(t, s, oncelog.ProducerOptions{Linger: -1})
	must(p.SendAndWait(ctx, "t", message("", "first")))
	disk.SetPlan(faultfs.FailNth(0, nil, faultfs.Write))
	lost := must(p.Send(ctx, "t", message("", "second")))
	if err := p.Flush(ctx); !errors.Is(err, oncelog.ErrOutcomeUnknown) {
		t.Fatalf("Flush after a failed write: %v", err)
	}
	succeed(t, s.Reopen(ctx, partition(0)))
	must(p.Send(ctx, "t", message("", "second")))
	succeed(t, p.Flush(ctx))
	if _, err := lost.Wait(ctx); oncelog.ClassOf(err) != oncelog.ClassFatal {
		t.Errorf("Wait for the lost record: %v", err)
	}
	succeed(t, p.Close(ctx))
}

// A truncated record is lost, even if another one has taken its offset before the program asks.
func TestProducer_TruncatedAndReplaced(t *testing.T) {
	ctx := t.Context()
	s := newStore(t, 1, oncelog.Options{Manual: true, Direct: true}) // With a journal, Truncate would flush first.
	p := newProducer(t, s, oncelog.ProducerOptions{Linger: -1})
	ack := must(p.Send(ctx, "t", message("", "cut")))
	succeed(t, must(s.Find(partition(0))).Truncate(ctx, 0))
	mustAppend(t, s, partition(0), "other")
	for _, err := range []error{p.Flush(ctx), errorOf(ack.Wait(ctx)), p.Close(ctx)} {
		if !errors.Is(err, oncelog.ErrTruncated) {
			t.Errorf("got %v, want ErrTruncated", err)
		}
	}
}

// Closing the store makes the last records durable, so their Acks get offsets.
func TestAck_WaitAfterStoreClose(t *testing.T) {
	for _, o := range []oncelog.Options{{}, {Direct: true}, {Durability: oncelog.DurabilityOS}} {
		s := newStore(t, 1, o)
		p := newProducer(t, s, oncelog.ProducerOptions{Linger: time.Hour, Durability: oncelog.DurabilityFsync})
		ack := must(p.Send(t.Context(), "t", message("", "last")))
		succeed(t, s.Close(t.Context()))
		succeed(t, errorOf(ack.Wait(t.Context())))
		succeed(t, p.Close(t.Context()))
	}
}

// A producer that is not used again must not keep the log of a deleted topic.
func TestProducer_ForgetsDeletedTopic(t *testing.T) {
	ctx := t.Context()
	for _, id := range []string{"", "transactional"} {
		s := newStore(t, 2, oncelog.Options{Direct: true}) // Without a journal, nothing else refers to the log.
		p := newProducer(t, s, oncelog.ProducerOptions{TransactionalID: id})
		if id == "" {
			must(p.SendTo(ctx, partition(1), message("", "v")))
			succeed(t, p.Flush(ctx))
		} else {
			succeed(t, p.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error {
				return errors.Join(errorOf(tx.SendTo(ctx, partition(0), message("", "v"))), errorOf(tx.SendTo(ctx, partition(1), message("", "v"))))
			}))
		}
		deleted := weak.Make[log.Log](must(hook.StoreLog(s, partition(1))))
		succeed(t, s.DeleteTopic(ctx, "t"))
		for deadline := time.Now().Add(10 * time.Second); deleted.Value() != nil; time.Sleep(time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatalf("the log of the deleted topic is not collected while the producer %q is open", id)
			}
			runtime.GC()
		}
		runtime.KeepAlive(p)
	}
}
