package oncelog

import (
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/txn"
)

// txnBed is a store with a transactional producer. It has no journal, which would refer to the logs.
type txnBed struct {
	*testing.T
	mem  *MemFS
	disk *faultfs.FS
	s    *Store
	p    *Producer
}

// newTxnBed returns a bed whose topic t has some partitions.
func newTxnBed(t *testing.T, partitions int) *txnBed {
	b := &txnBed{T: t, mem: NewMemFS()}
	b.disk = faultfs.New(b.mem, faultfs.Plan{})
	var err error
	b.s, err = Open("data", Options{FS: b.disk, Direct: true, Manual: true, Durability: DurabilityOS, SegmentBytes: 64 << 10})
	b.must(err)
	t.Cleanup(func() { b.must(b.s.Close(context.Background())) })
	b.must(b.s.CreateTopic(t.Context(), "t", TopicConfig{Partitions: partitions}))
	b.p, err = b.s.NewProducer(t.Context(), ProducerOptions{TransactionalID: "x", Linger: time.Hour})
	b.must(err)
	return b
}

func (b *txnBed) must(err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

func (b *txnBed) log(name string, index int32) *log.Log {
	l, err := b.s.catalog.Partition(TopicPartition{Topic: name, Index: index})
	b.must(err)
	return l
}

// begin returns a transaction with a record for each of the first n partitions of topic t.
func (b *txnBed) begin(n int32) *Txn {
	tx, err := b.p.Begin(b.Context())
	b.must(err)
	for i := range n {
		_, err = tx.SendTo(b.Context(), TopicPartition{Topic: "t", Index: i}, Message{})
		b.must(err)
	}
	return tx
}

func (b *txnBed) recreate(partitions int) {
	b.must(b.s.DeleteTopic(b.Context(), "t"))
	b.must(b.s.CreateTopic(b.Context(), "t", TopicConfig{Partitions: partitions}))
}

// An open producer keeps no log of a deleted topic, whether its transaction has ended before the deletion or after it.
func TestTxn_ForgetsDeletedLogs(t *testing.T) {
	for _, endsFirst := range []bool{true, false} {
		b := newTxnBed(t, 100)
		var logs []weak.Pointer[log.Log]
		for i := range int32(100) {
			logs = append(logs, weak.Make(b.log("t", i)))
		}
		tx := b.begin(100)
		if endsFirst {
			b.must(tx.Commit(t.Context()))
		}
		b.must(b.p.Flush(t.Context()))
		b.must(b.s.DeleteTopic(t.Context(), "t"))
		if !endsFirst {
			b.must(tx.Abort(t.Context()))
		}
		b.s.Work(t.Context())
		for range 3 { // A pool keeps its content for two cycles.
			runtime.GC()
		}
		if kept := slices.DeleteFunc(logs, func(l weak.Pointer[log.Log]) bool { return l.Value() == nil }); len(kept) > 0 {
			t.Errorf("ended first: %t: %d logs are kept", endsFirst, len(kept))
		}
		runtime.KeepAlive(tx)
	}
}

// SendTo reaches its partition while topics alternate, gain partitions, and are created again with fewer or more.
func TestAccumulatorFor(t *testing.T) {
	b, ctx := newTxnBed(t, 3), t.Context()
	b.must(b.s.CreateTopic(ctx, "u", TopicConfig{Partitions: 2}))
	p, err := b.s.NewProducer(ctx, ProducerOptions{})
	b.must(err)
	rng := rand.New(rand.NewPCG(1, 2))
	check := func(partitions int32) {
		sizes := map[string]int32{"t": partitions, "u": 2}
		for range 200 {
			tp := TopicPartition{Topic: []string{"t", "t", "u"}[rng.IntN(3)], Index: rng.Int32N(8) - 1}
			if tp.Index < 0 || tp.Index >= sizes[tp.Topic] {
				if _, err := p.SendTo(ctx, tp, Message{}); !errors.Is(err, ErrUnknownPartition) {
					t.Fatalf("%s: got %v, want ErrUnknownPartition", tp, err)
				}
				continue
			}
			l := b.log(tp.Topic, tp.Index)
			before := l.Frontiers().LogEnd
			_, err := p.SendTo(ctx, tp, Message{})
			b.must(errors.Join(err, p.Flush(ctx)))
			if n := l.Frontiers().LogEnd - before; n != 1 {
				t.Fatalf("%s has got %d records, want 1", tp, n)
			}
		}
	}
	check(3)
	b.must(b.s.AddPartitions(ctx, "t", 5))
	check(5)
	b.recreate(2)
	check(2)
	b.recreate(6)
	check(6)
}

// Begin does not wait for the records of a conflict if they were deleted with their topic.
func TestTxn_ConflictInDeletedTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, ctx := newTxnBed(t, 1), t.Context()
		tx := b.begin(1)
		b.must(tx.Expect(ctx, TopicPartition{Topic: "t"}, 0))
		_, err := tx.Send(ctx, "t", Message{})
		b.must(err)
		if err := tx.Commit(ctx); !errors.Is(err, ErrAbortNeeded) {
			t.Fatalf("got %v, want ErrAbortNeeded", err)
		}
		b.must(tx.Abort(ctx))
		b.recreate(1)
		ctx, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		_, err = b.p.Begin(ctx)
		b.must(err)
	})
}

// untilOngoing is a context that has an error once a store has an ongoing transaction.
type untilOngoing struct {
	context.Context
	s *Store
}

func (c untilOngoing) Err() error {
	if c.s.Transactions().List(txn.Filter{})[0].State == txn.Ongoing {
		return context.Canceled
	}
	return nil
}

// A repeated commit appends nothing if the transaction log has lost the partitions that the first attempt has added.
func TestTxn_AddedPartitionsLost(t *testing.T) {
	b, ctx := newTxnBed(t, 2), t.Context()
	state := b.log(topic.TransactionState, 0)
	b.must(state.Sync(ctx))
	synced := state.Metrics().AppendedBytes
	tx := b.begin(2)
	if err := tx.Commit(untilOngoing{ctx, b.s}); !errors.Is(err, context.Canceled) {
		t.Fatalf("got %v, want the error of the context", err)
	}
	b.disk.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind != faultfs.Sync || !strings.HasSuffix(op.Name, ".log") {
			return nil
		}
		f, err := b.mem.OpenFile(op.Name, os.O_RDWR, 0)
		if err != nil {
			return err
		}
		return errors.Join(syscall.EIO, f.Truncate(int64(synced)), f.Close())
	}})
	if err := state.Sync(ctx); !errors.Is(err, syscall.EIO) {
		t.Fatalf("got %v, want EIO", err)
	}
	b.disk.SetPlan(faultfs.Plan{})
	b.must(b.s.Reopen(ctx, state.Partition()))
	if tx.Commit(ctx) == nil {
		t.Error("the transaction was committed")
	}
	if hanging := b.log("t", 1).Ongoing(); len(hanging) > 0 {
		t.Errorf("%+v hangs", hanging)
	}
}
