package store

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/test/replace"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// shop is a store in which each sale is a transaction of an order, a bill and an offset.
type shop struct {
	*oncelog.Store
	t     *testing.T
	o     oncelog.Options
	mem   *vfs.Mem
	disk  *faultfs.FS
	sales int64 // that were begun
}

var (
	shopOrders  = oncelog.TopicPartition{Topic: "orders"}
	shopBills   = oncelog.TopicPartition{Topic: "bills"}
	shopScratch = oncelog.TopicPartition{Topic: "scratch"}
)

func isJournal(op faultfs.Op) bool { return filepath.Base(op.Name) == wal.JournalFile }

// openShop opens the store in a directory of mem.
func openShop(t *testing.T, mem *vfs.Mem, dir string, o oncelog.Options) *shop {
	s := &shop{t: t, o: o, mem: mem, disk: faultfs.New(mem, faultfs.Plan{})}
	o.FS, o.JournalBytes, o.TailBytes, o.SegmentBytes = s.disk, 256<<10, 256<<10, 64<<10
	s.Store = must(oncelog.Open(dir, o))
	t.Cleanup(func() { s.Close(context.Background()) })
	return s
}

// newShop returns a shop that has made one sale, and its producer.
func newShop(t *testing.T, slow bool, o oncelog.Options) (*shop, *oncelog.Producer) {
	mem := vfs.NewMem()
	mem.SetTuning(vfs.Tuning{Overlap: slow})
	s := openShop(t, mem, "data", o)
	for _, tp := range []oncelog.TopicPartition{shopOrders, shopBills, shopScratch} {
		check(s.CreateTopic(t.Context(), tp.Topic, oncelog.TopicConfig{}))
	}
	check(s.CreateTopic(t.Context(), "idle", oncelog.TopicConfig{}))
	mustAppend(t, s.Store, shopScratch, "a", "b")
	p := s.cashier()
	check(s.sell(p))
	return s, p
}

func (s *shop) cashier() *oncelog.Producer {
	return must(s.NewProducer(s.t.Context(), oncelog.ProducerOptions{TransactionalID: "cashier", Linger: -1}))
}

func (s *shop) sell(p *oncelog.Producer) error {
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
	defer cancel()
	s.sales++
	tx, err := p.Begin(ctx)
	if err != nil {
		return err
	}
	for _, tp := range []oncelog.TopicPartition{shopOrders, shopBills} {
		if _, err := tx.SendTo(ctx, tp, message("", "sale")); err != nil {
			return err
		}
	}
	if err := tx.SendOffsets(ctx, "shop", oncelog.OffsetOf(shopOrders, s.sales)); err != nil {
		return err
	}
	return tx.Commit(ctx)
}

// wholeSales opens a directory, and returns its number of sales. Each must have all its parts.
func wholeSales(t *testing.T, when string, mem *vfs.Mem, dir string) int64 {
	t.Helper()
	ctx := t.Context()
	s := openShop(t, mem, dir, oncelog.Options{Manual: true})
	s.cashier() // This ends the last transaction.
	check(s.Sync(ctx))
	count := func(tp oncelog.TopicPartition) (n int64) {
		r := must(s.NewReader(oncelog.ReaderOptions{Topic: tp.Topic, Isolation: oncelog.ReadCommitted}))
		defer r.Close()
		check(r.Scan(ctx, func(*oncelog.Record) error { n++; return nil }))
		return n
	}
	orders, bills := count(shopOrders), count(shopBills)
	offset := must(s.Groups().Fetch(ctx, nil, "shop", []oncelog.TopicPartition{shopOrders}, false))[0].Offset
	if orders != bills || orders != offset || orders == 0 {
		t.Errorf("%s, there are %d orders and %d bills, and the offset is %d", when, orders, bills, offset)
	}
	return orders
}

// useAfterFailure makes the calls that need the journal, or remove a log from it. Any of them may fail. The
// partitions of the sale must stay failed after each.
func (s *shop) useAfterFailure() {
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Hour)
	defer cancel()
	level := oncelog.TopicConfig{Durability: oncelog.DurabilityOS}
	for i, call := range []func(){
		func() { _ = must(owner.Inside(s.Store).Log(shopScratch)).Truncate(ctx, 2) },
		func() { s.DeleteRecords(ctx, []oncelog.Deletion{{Partition: shopScratch, Below: 1}}) },
		func() { _ = s.DeleteTopic(ctx, shopScratch.Topic) },
		func() { _ = s.ChangeTopic(ctx, "idle", replace.With(level)) },
		func() { _ = s.ChangeTopic(ctx, shopBills.Topic, replace.With(level)) },
		func() { _ = s.Sync(ctx) },
		func() { _ = s.DeleteTopic(ctx, "idle") },
		func() { s.Work(ctx); time.Sleep(2 * time.Minute); s.Work(ctx) }, // checkpoints and erasure
	} {
		call()
		for _, tp := range []oncelog.TopicPartition{shopOrders, {Topic: stateTopic}} {
			if err := s.Reopen(ctx, tp); !errors.Is(err, oncelog.ErrLatched) {
				s.t.Errorf("after call %d, Reopen of %s returns %v, want ErrLatched", i, tp, err)
			}
		}
	}
}

// TestFailedJournal_IsFinal fails each write and each sync of the journal during a transaction. Until the restart,
// the store must leave the file alone, and the transaction must be whole or absent however the store ends.
func TestFailedJournal_IsFinal(t *testing.T) {
	sample.Slow(t)
	faults := map[string]faultfs.Fault{
		"torn write":      {Kinds: []faultfs.Kind{faultfs.Write}, Effect: faultfs.Torn},
		"lost write-back": {Kinds: []faultfs.Kind{faultfs.Write}, Effect: faultfs.LoseLater},
		"failed sync":     {Kinds: []faultfs.Kind{faultfs.Sync}},
		"lost sync":       {Kinds: []faultfs.Kind{faultfs.Sync}, Effect: faultfs.Lose},
	}
	for name, fault := range faults {
		for _, c := range []struct{ manual, overlap bool }{{true, false}, {true, true}, {false, false}, {false, true}} {
			t.Run(fmt.Sprintf("%s/manual=%v/overlap=%v", name, c.manual, c.overlap), func(t *testing.T) {
				fault.Match = isJournal
				fault.N = 0
				for failed := true; failed; fault.N++ {
					synctest.Test(t, func(t *testing.T) {
						s, p := newShop(t, c.overlap, oncelog.Options{Manual: c.manual})
						s.disk.SetPlan(faultfs.Plan{Faults: []faultfs.Fault{fault}})
						err := s.sell(p)
						failed = err != nil
						if failed {
							s.outliveJournal()
						} else if fault.N == 0 {
							t.Error("the sale has not noticed the fault")
						}
					})
				}
			})
		}
	}
}

// outliveJournal uses and ends a shop whose journal has failed.
func (s *shop) outliveJournal() {
	t := s.t
	synctest.Wait()
	var used atomic.Int32
	s.disk.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
		if isJournal(op) && op.Kind != faultfs.Close {
			used.Add(1)
		}
		return nil
	}})
	s.useAfterFailure()
	if s.Snapshot(t.Context(), "copy") == nil {
		wholeSales(t, "in a backup", s.mem.CrashClone(vfs.CrashOptions{}), "copy")
	}
	wholeSales(t, "after a power loss", s.mem.CrashClone(vfs.CrashOptions{}), "data")
	if err := s.Close(t.Context()); err == nil {
		t.Error("Close has not reported the failed journal")
	}
	if n := used.Load(); n > 0 {
		t.Errorf("the store has made %d operations on its failed journal", n)
	}
	wholeSales(t, "after Close and a power loss", s.mem.CrashClone(vfs.CrashOptions{}), "data")

	restarted := s.mem.KillClone()
	first := wholeSales(t, "after a restart", restarted, "data")
	second := wholeSales(t, "after a restart and a power loss", restarted.CrashClone(vfs.CrashOptions{}), "data")
	if first != second {
		t.Errorf("the first restart shows %d sales, and the second one %d", first, second)
	}
}
