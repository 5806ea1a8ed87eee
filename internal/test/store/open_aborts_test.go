package store

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/txn"
)

func ongoingIDs(s *oncelog.Store) (ids []string) {
	for _, d := range s.Transactions().List(txn.Filter{States: []txn.State{txn.Ongoing}}) {
		ids = append(ids, d.TransactionalID)
	}
	return ids
}

// openCrashed opens the files of a store. The test closes it.
func openCrashed(t *testing.T, o oncelog.Options) *oncelog.Store {
	if !o.Direct {
		o.JournalBytes = 4 << 20
	}
	s := must(oncelog.Open("data", o))
	t.Cleanup(func() { check(s.Close(context.Background())) })
	return s
}

func TestOpen_AbortsOnlyOwnTransactions(t *testing.T) {
	own := []string{"oncelog-transact-3", "oncelog-pipeline-g-0", "oncelog-pipeline-a-1-12", "oncelog-pipeline-a\nb-0",
		"oncelog-pipeline-oncelog.timers.later-0", "oncelog-pool-g-100"}
	others := []string{"orders-0", "oncelog-pipeline-g", "oncelog-pipeline-0", "oncelog-pool-g-01", "oncelog-pool-g-1x", "oncelog-transact-g-0",
		"oncelog-bench-g-0", "my-oncelog-pool-g-0"}
	const prepared = "oncelog-pool-prepared-0"
	disk := oncelog.NewMemFS()
	withPipelineBed(t, oncelog.Options{FS: disk}, 1, nil, func(t *testing.T, b pipelineBed) {
		for _, id := range own {
			leaveOngoing(t, b.Store, id, "t", "left")
		}
		mustAppend(t, b.Store, partition(0), "plain")
		for _, id := range others {
			leaveOngoing(t, b.Store, id, "out", "left")
		}
		p := newProducer(t, b.Store, oncelog.ProducerOptions{TransactionalID: prepared, TwoPhase: true})
		check(p.Resolve(t.Context(), ""))
		tx := begin(t, p)
		must(tx.Send(t.Context(), "out", message("", "prepared")))
		must(tx.Prepare(t.Context()))

		kept := append(others, prepared)
		for name, c := range map[string]struct {
			options oncelog.Options
			ongoing []string
			visible []string
		}{
			"default":                {oncelog.Options{}, kept, []string{"plain"}},
			"manual":                 {oncelog.Options{Manual: true}, kept, []string{"plain"}},
			"read-only":              {oncelog.Options{ReadOnly: true}, slices.Concat(own, kept), nil},
			"read-only transactions": {oncelog.Options{Transactions: onlyCompleting()}, slices.Concat(own, kept), nil},
		} {
			var logged strings.Builder
			c.options.FS = disk.CrashClone(oncelog.CrashOptions{})
			c.options.Logger = slog.New(slog.NewTextHandler(&logged, nil))
			s := openCrashed(t, c.options)
			if got := ongoingIDs(s); !slices.Equal(got, slices.Sorted(slices.Values(c.ongoing))) {
				t.Errorf("%s: the ongoing transactions are %q, want %q", name, got, c.ongoing)
			}
			wantValues(t, s, c.visible...)
			if strings.Contains(logged.String(), "may hold back readers") {
				t.Errorf("%s: Open has warned:\n%s", name, &logged)
			}
		}
	})
}

// TestOpen_AbortsShareFlushes: the start after a crash of many workers does not take a flush for each.
func TestOpen_AbortsShareFlushes(t *testing.T) {
	const workers = 300
	disk := oncelog.NewMemFS()
	withPipelineBed(t, oncelog.Options{FS: disk}, 1, nil, func(t *testing.T, b pipelineBed) {
		for n := range workers {
			leaveOngoing(t, b.Store, fmt.Sprint("oncelog-pool-g-", n), "t", "left")
		}
		mustAppend(t, b.Store, partition(0), "plain")
		var flushes atomic.Int64
		crashed := faultfs.New(disk.CrashClone(oncelog.CrashOptions{}), faultfs.Plan{Hook: func(op faultfs.Op) error {
			if op.Kind == faultfs.Sync {
				flushes.Add(1)
			}
			return nil
		}})
		s := openCrashed(t, oncelog.Options{FS: crashed, Manual: true, Logger: slog.New(slog.DiscardHandler)})
		wantValues(t, s, "plain")
		if n := flushes.Load(); n >= workers/2 {
			t.Errorf("Open has flushed %d times for %d transactions", n, workers)
		}
	})
}

// TestOpen_AbortedJobKeepsItsAttempts: the abort of a worker's transaction costs its job no attempt beyond that of the crash.
func TestOpen_AbortedJobKeepsItsAttempts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := oncelog.NewMemFS()
		b := newPoolBed(t, oncelog.Options{FS: disk, JournalBytes: 4 << 20}, "a")
		var crashed *oncelog.MemFS
		b.runFor(2*time.Second, oncelog.PoolOptions{Workers: 1}, func(ctx context.Context, job *oncelog.Delivery, tx *oncelog.Txn) error {
			must(must(tx.Send(ctx, "out", message("", "left"))).Wait(ctx))
			time.Sleep(time.Second) // The queue stores that the job is running.
			crashed = disk.CrashClone(oncelog.CrashOptions{})
			return nil
		})
		b.wantCounts("a", 1)
		for range 3 { // Starts without the pool do not count.
			s := openCrashed(t, oncelog.Options{FS: crashed, Logger: slog.New(slog.DiscardHandler)})
			if ids := ongoingIDs(s); len(ids) > 0 {
				t.Fatalf("the transactions of %q are ongoing", ids)
			}
			crashed = crashed.CrashClone(oncelog.CrashOptions{})
		}
		b.Store = openCrashed(t, oncelog.Options{FS: crashed, Logger: slog.New(slog.DiscardHandler)})
		b.runFor(time.Minute, oncelog.PoolOptions{Workers: 1}, copyJob)
		b.wantCounts("a", 1, 2)
		wantOutput(t, b.Store, "a")
	})
}

// TestOpen_AbortsOnFullDisk: a store that has filled its disk starts without a wait, and its readers are not held back.
func TestOpen_AbortsOnFullDisk(t *testing.T) {
	for _, direct := range []bool{false, true} {
		disk := oncelog.NewMemFS()
		withPipelineBed(t, oncelog.Options{FS: disk, Direct: direct}, 1, nil, func(t *testing.T, b pipelineBed) {
			for n := range 50 {
				leaveOngoing(t, b.Store, fmt.Sprint("oncelog-pipeline-g-", n), "t", "left")
			}
			mustAppend(t, b.Store, partition(0), "plain")
			capacity := disk.Used()
			disk.SetCapacity(capacity)
			var err error
			for err == nil {
				_, err = b.Append(t.Context(), oncelog.TopicPartition{Topic: "out"}, recordsOf(batch.Plain, strings.Repeat("x", 20_000)), oncelog.AppendOptions{})
			}
			wantIs(t, err, oncelog.ErrNoSpace)
			crashed := disk.CrashClone(oncelog.CrashOptions{})
			crashed.SetCapacity(capacity)
			began := time.Now()
			s := openCrashed(t, oncelog.Options{FS: crashed, Direct: direct})
			if waited := time.Since(began); waited > time.Second {
				t.Errorf("direct %t: Open has taken %v", direct, waited)
			}
			wantValues(t, s, "plain")
		})
	}
}

// onlyCompleting returns the options of a coordinator that completes decided transactions, and changes nothing else.
func onlyCompleting() txn.Options {
	o := txn.Options{ReadOnly: true}
	owner.Inside(&o).Host().CompleteDecided = true
	return o
}
