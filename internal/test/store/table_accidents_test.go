package store

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

func TestTxn_TableOpenedTwice(t *testing.T) {
	withTableBed(t, oncelog.Options{}, nil, func(t *testing.T, b tableBed) {
		check(b.Transact(t.Context(), func(ctx context.Context, tx *oncelog.Txn) error {
			for _, key := range []string{"a", "b"} {
				table := must(b.OpenTable(ctx, "state"))
				check(errors.Join(rowTxn{tx, ctx, table}.add(key, 1), rowTxn{tx, ctx, table}.add("sum", 1)))
				table.Close()
			}
			return nil
		}))
		wantEntries(t, openState(t, b.Store), "a", "1", "b", "1", "sum", "2")
	})
}

// heldJournal returns a disk on which the operations of the journal wait between hold and release.
func heldJournal() (disk oncelog.FS, hold, release func()) {
	var isHeld atomic.Bool
	var resume chan struct{}
	disk = faultfs.New(oncelog.NewMemFS(), faultfs.Plan{Hook: func(op faultfs.Op) error {
		if isHeld.Load() && strings.Contains(op.Name, "journal") {
			<-resume
		}
		return nil
	}})
	return disk, func() { resume = make(chan struct{}); isHeld.Store(true) }, func() { isHeld.Store(false); close(resume) }
}

func allowDeletes(b tableBed) {
	check(b.ChangeTopic(b.t.Context(), "state", func(c *oncelog.TopicConfig) error {
		c.Cleanup |= oncelog.CleanupDelete
		return nil
	}))
}

func TestTxn_CleanerRemovesTombstoneOfTail(t *testing.T) {
	disk, hold, release := heldJournal()
	withRows(t, oncelog.Options{FS: disk}, nil, func(t *testing.T, b tableBed, table *oncelog.Table) {
		b.setAll(1000, "1") // so that the table does not load again
		tx := b.beginRows("tx", table)
		hold()
		must(b.writer.Send(t.Context(), "state", entry("a", noValue)))
		time.Sleep(time.Second)
		if got := tx.get("a"); got != noValue {
			t.Fatal(got)
		}
		release()
		b.compact()
		tx.put("mine", "1")
		wantIs(t, tx.commit(), nil)
	})
}

func TestRunPipeline_ExpiryBesideDeletionsOfOtherKeys(t *testing.T) {
	withRows(t, oncelog.Options{}, []string{"a"}, func(t *testing.T, b tableBed, table *oncelog.Table) {
		allowDeletes(b)
		o := withState
		o.Load = func(context.Context) error { return nil }
		wantIs(t, b.runToEnd(o, func(_ context.Context, r *oncelog.Record, out *oncelog.Output) error {
			must(out.Get("state", []byte("a")))
			must(must(b.Find(stateTP)).DeleteRecords(t.Context(), 1))
			b.setAll(3000, noValue) // other keys
			return out.Put("state", []byte("a"), []byte("2"))
		}), nil)
	})
}

// The only writer: its own last commit has the tombstones.
func TestTxn_ExpiryWithOneWriter(t *testing.T) {
	withRows(t, oncelog.Options{}, nil, func(t *testing.T, b tableBed, table *oncelog.Table) {
		allowDeletes(b)
		b.begin("held", "1")
		check(b.transact(t.Context(), table, func(tx rowTxn) error {
			for n := range 3000 {
				tx.put(fmt.Sprint(n), noValue)
			}
			return nil
		}))
		tx := b.beginRows("tx", table)
		tx.get("a")
		must(must(b.Find(stateTP)).DeleteRecords(t.Context(), 1))
		wantIs(t, tx.commit(), nil)
	})
}

func TestTxn_LogStartPassesTheOtherWrite(t *testing.T) {
	withRows(t, oncelog.Options{}, nil, func(t *testing.T, b tableBed, table *oncelog.Table) {
		allowDeletes(b)
		take := func(tx rowTxn) error {
			if tx.get("a") != "1" {
				return errors.New("the ticket is taken")
			}
			tx.put("a", noValue)
			return nil
		}
		tx := b.beginRows("tx", table)
		check(take(tx))
		check(b.transact(t.Context(), table, take))
		p := must(b.Find(stateTP))
		must(p.DeleteRecords(t.Context(), must(p.Offsets()).LogEnd))
		wantIs(t, tx.commit(), oncelog.ErrConflict)
	})
}

func TestTxn_AbsentAgainByUnflushedTombstone(t *testing.T) {
	disk, hold, release := heldJournal()
	withRows(t, oncelog.Options{FS: disk}, nil, func(t *testing.T, b tableBed, table *oncelog.Table) {
		tx := b.beginRows("tx", table)
		tx.get("k")
		check(b.transact(t.Context(), table, func(tx rowTxn) error { tx.put("k", "1"); tx.put("j", "1"); return nil }))
		tx.get("j") // j=1 without k is a state only after the next tombstone
		hold()
		must(b.writer.Send(t.Context(), "state", entry("k", noValue)))
		time.Sleep(time.Second)
		committed := inBackground(t, nil, tx.commit)
		if committed() {
			t.Error("the commit has returned before the flush of the tombstone that makes it valid")
		}
		release()
		committed()
	})
}

// onWrite returns the options of a store, and a function that registers a call for the next write to a partition.
func onWrite() (oncelog.Options, func(name string, f func())) {
	m := map[string]*atomic.Pointer[func()]{"out-0": {}, "state-0": {}, "state-1": {}, "second-0": {}}
	disk := faultfs.New(oncelog.NewMemFS(), faultfs.Plan{Hook: func(op faultfs.Op) error {
		for name, h := range m {
			if op.Kind == faultfs.Write && strings.Contains(op.Name, name) && !strings.Contains(op.Name, "__") && strings.HasSuffix(op.Name, ".log") {
				if f := h.Swap(nil); f != nil {
					(*f)()
				}
			}
		}
		return nil
	}})
	return oncelog.Options{FS: disk, Direct: true, Durability: oncelog.DurabilityOS}, func(name string, f func()) { m[name].Store(&f) }
}

func TestTxn_RepeatedCommitIsChecked(t *testing.T) {
	o, on := onWrite()
	withRows(t, o, nil, func(t *testing.T, b tableBed, table *oncelog.Table) {
		check(b.AddPartitions(t.Context(), "state", 2))
		tx := b.beginRows("tx", table)
		tx.put("k", "of tx")
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var other int32
		on("state-0", func() { other = 1; cancel() })
		on("state-1", func() { other = 0; cancel() })
		wantIs(t, tx.Commit(ctx), context.Canceled)
		b.setIn(other, "k", "of a producer")
		wantIs(t, tx.commit(), oncelog.ErrConflict)
		check(tx.Abort(t.Context()))
		wantEntries(t, table, "k", "of a producer")
	})
}

// Another transaction writes the key both before and after the commit does, between its two checks. Its last record counts.
func TestTxn_OngoingRecordFollowsOwn(t *testing.T) {
	o, on := onWrite()
	withRows(t, o, nil, func(t *testing.T, b tableBed, table *oncelog.Table) {
		check(b.CreateTopic(t.Context(), "second", stateConfig))
		second := must(b.OpenTable(t.Context(), "second"))
		defer second.Close()
		other := b.begin("unrelated", "1")
		write := func() { must(must(other.SendTo(t.Context(), stateTP, entry("a", "other"))).Wait(t.Context())) }
		tx := b.beginRows("tx", table)
		must(tx.Send(t.Context(), "out", message("", "event")))
		tx.put("a", "2")
		rowTxn{tx.Txn, tx.ctx, second}.put("x", "1")
		on("out-0", write)
		on("second-0", write)
		wantIs(t, tx.commit(), nil)
	})
}

func TestRunPipeline_WorkerNeverWins(t *testing.T) {
	log := &poolBed{t: t}
	withRows(t, oncelog.Options{Logger: slog.New(slog.NewTextHandler(log, nil))}, []string{"x"}, func(t *testing.T, b tableBed, table *oncelog.Table) {
		err := b.runToEnd(withState, func(_ context.Context, _ *oncelog.Record, out *oncelog.Output) error {
			must(out.Get("state", []byte("a")))
			b.set("a", "refreshed")
			return out.Put("state", []byte("b"), []byte("2"))
		})
		wantIs(t, err, oncelog.ErrConflict)
		wantMentions(t, err, "only with its Output")
		log.wantLogged("handles most records twice")
	})
}

func TestTable_MarkerCannotBeWritten(t *testing.T) {
	var fails atomic.Bool
	disk := faultfs.New(oncelog.NewMemFS(), faultfs.Plan{Hook: func(op faultfs.Op) error {
		if fails.Load() && op.Kind != faultfs.Write && strings.Contains(op.Name, "__transaction_state") {
			return syscall.EIO
		}
		return nil
	}})
	withRows(t, oncelog.Options{FS: disk, Direct: true}, nil, func(t *testing.T, b tableBed, table *oncelog.Table) {
		tx := b.begin("a", "2")
		time.Sleep(time.Second)
		fails.Store(true)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		wantIs(t, tx.Commit(ctx), oncelog.ErrOutcomeUnknown)
		wantIs(t, getErr(t, table, "a"), syscall.EIO)
		wantEntries(t, table, "b", "1")
		_ = b.Close(ctx) // It returns the failure.
	})
}

func TestTxn_IgnoredErrorOfGetPreventsCommit(t *testing.T) {
	withRows(t, oncelog.Options{}, nil, func(t *testing.T, b tableBed, table *oncelog.Table) {
		wantIs(t, b.transact(t.Context(), table, func(tx rowTxn) error {
			ended, cancel := context.WithCancel(tx.ctx)
			cancel()
			value, _ := tx.Get(ended, table, []byte("a"))
			tx.put("a", string(value)+"0")
			return nil
		}), oncelog.ErrAbortNeeded)
		wantEntries(t, table, "a", "1")
	})
}

func TestRunPipeline_TransactInHandlerOnSameKey(t *testing.T) {
	withRows(t, oncelog.Options{}, []string{"a"}, func(t *testing.T, b tableBed, table *oncelog.Table) {
		wantMentions(t, b.runToEnd(withState, func(ctx context.Context, r *oncelog.Record, out *oncelog.Output) error {
			return errors.Join(countValues(ctx, r, out), b.transact(ctx, table, func(tx rowTxn) error { return tx.add("a", 10) }))
		}), "would repeat the transaction inside it")
		wantEntries(t, table, "a", "1")
	})
}

// More callers than can run at once keep all keys claimed. The worker must still get large transactions through.
func TestRunPipeline_BesideManyCallers(t *testing.T) {
	const keys, records, callers = 20, 50_000, 200
	sample.Slow(t)
	var input []string
	for n := range records {
		input = append(input, fmt.Sprint(n*7%keys))
	}
	withRows(t, oncelog.Options{}, input, func(t *testing.T, b tableBed, table *oncelog.Table) {
		var isDone atomic.Bool
		var requests atomic.Int64
		var running sync.WaitGroup
		for range callers {
			running.Go(func() {
				for !isDone.Load() && requests.Add(1) < 2*records {
					check(b.transact(t.Context(), table, func(tx rowTxn) error {
						time.Sleep(time.Millisecond)
						return errors.Join(tx.add(fmt.Sprint(rand.N(keys)), 1), tx.add(fmt.Sprint(rand.N(keys)), -1))
					}))
				}
			})
		}
		time.Sleep(100 * time.Millisecond)
		check(b.runToEnd(withState, countValues))
		isDone.Store(true)
		if n := requests.Load(); n > records {
			t.Errorf("%d requests have run while the pipeline has handled %d records", n, records)
		}
		running.Wait()
	})
}
