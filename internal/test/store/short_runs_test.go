package store

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/test/replace"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// Periodic work in programs that end before its interval.

var (
	limited   = oncelog.TopicPartition{Topic: "limited"}
	keyed     = oncelog.TopicPartition{Topic: "keyed"}
	offsetLog = oncelog.TopicPartition{Topic: "__consumer_offsets"}
	txnLog    = oncelog.TopicPartition{Topic: "__transaction_state"}
)

// oldStore is a closed store in which retention, compaction and pruning have work to do. It must be used in a bubble
// of synctest.
type oldStore struct {
	t *testing.T
	o oncelog.Options
}

func forEachOldStore(t *testing.T, test func(*oldStore)) {
	for name, manual := range map[string]bool{"goroutines": false, "manual": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := oncelog.Options{FS: vfs.NewMem(), Manual: manual, Pread: true, MemoryBytes: 4 << 20, JournalBytes: 1 << 20}
				o.Transactions.StateRecords = 4
				o.Compaction.MapBytes = 1 << 16
				b := &oldStore{t, o}
				b.fill()
				test(b)
			})
		})
	}
}

func (b *oldStore) fill() {
	ctx := b.t.Context()
	s := newStore(b.t, 1, b.o)
	check(s.CreateTopic(ctx, limited.Topic, oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete, RetentionBytes: 4000, SegmentBytes: 2000}))
	check(s.CreateTopic(ctx, keyed.Topic, oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact, SegmentBytes: 2000}))
	p := newProducer(b.t, s, oncelog.ProducerOptions{TransactionalID: "id"})
	value := strings.Repeat("x", 500)
	for range 20 {
		mustAppend(b.t, s, limited, value)
		check(p.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error {
			_, err := tx.Send(ctx, keyed.Topic, message("k", value))
			return err
		}))
		b.commit(s)
	}
	check(s.Close(ctx))
}

func (b *oldStore) commit(s *oncelog.Store) {
	check(s.Groups().Commit(b.t.Context(), "g", []oncelog.OffsetCommit{oncelog.OffsetOf(limited, 1)}, oncelog.CommitOptions{}))
}

func (b *oldStore) write(s *oncelog.Store) { mustAppend(b.t, s, partition(0), "x") }

// run opens the store for one call.
func (b *oldStore) run(do func(*oncelog.Store)) {
	s := must(oncelog.Open("data", b.o))
	do(s)
	check(s.Close(b.t.Context()))
}

func (b *oldStore) pass(s *oncelog.Store, d time.Duration) {
	for ; d > 0; d -= 10 * time.Second {
		time.Sleep(10 * time.Second)
		if b.o.Manual {
			s.Work(b.t.Context())
		}
	}
	synctest.Wait()
}

// wantDone checks which kinds of work have left their traces in the closed store.
func (b *oldStore) wantDone(want string) {
	b.t.Helper()
	s := must(oncelog.Open("data", oncelog.Options{FS: b.o.FS, ReadOnly: true}))
	defer s.Close(b.t.Context())
	var done []string
	note := func(name string, isDone bool) {
		if isDone {
			done = append(done, name)
		}
	}
	note("retention", startOf(s, limited) > 0)
	note("compaction", must(must(s.Find(keyed)).Metrics()).Bytes < 10_000)
	note("offsets", startOf(s, offsetLog) > 0)
	note("transactions", startOf(s, txnLog) > 0)
	if got := strings.Join(done, " "); got != want {
		b.t.Errorf("the work that was done is %q, want %q", got, want)
	}
}

func startOf(s *oncelog.Store, tp oncelog.TopicPartition) int64 {
	return must(must(s.Find(tp)).Offsets()).LogStart
}

func TestShortRun_OnlyWritersRemoveRecords(t *testing.T) {
	forEachOldStore(t, func(b *oldStore) {
		b.wantDone("")
		b.run(func(s *oncelog.Store) { valuesOf(b.t, s, oncelog.ReadCommitted) })
		b.wantDone("")
		b.run(b.commit)
		b.wantDone("offsets")
		b.run(b.write)
		b.wantDone("retention compaction offsets transactions")
	})
}

func TestShortRun_LongIntervalTurnsItOff(t *testing.T) {
	forEachOldStore(t, func(b *oldStore) {
		b.o.RetentionInterval = 48 * time.Hour
		b.run(func(s *oncelog.Store) {
			b.write(s)
			b.commit(s)
		})
		b.wantDone("")
	})
}

func TestShortRun_MarkersAreNoWrites(t *testing.T) {
	forEachOldStore(t, func(b *oldStore) {
		ctx := b.t.Context()
		b.o.RetentionInterval = 48 * time.Hour
		b.run(func(s *oncelog.Store) {
			p := newProducer(b.t, s, oncelog.ProducerOptions{TransactionalID: "id"})
			must(must(p.Begin(ctx)).Send(ctx, "t", message("", "x")))
			check(p.Flush(ctx))
		})
		b.o.RetentionInterval = 0
		b.run(func(s *oncelog.Store) { check(s.Transactions().Abort(ctx, "id")) })
		b.wantDone("offsets")
	})
}

func TestShortRun_RetentionCanBeRaised(t *testing.T) {
	forEachOldStore(t, func(b *oldStore) {
		b.run(func(s *oncelog.Store) {
			b.pass(s, 4*time.Minute)
			check(s.ChangeTopic(b.t.Context(), limited.Topic, replace.With(oncelog.TopicConfig{})))
			b.write(s)
		})
		b.wantDone("compaction offsets transactions")
	})
}

// A program that is always killed never reaches Close.
func TestShortRun_RetentionBeginsEarly(t *testing.T) {
	forEachOldStore(t, func(b *oldStore) {
		b.run(func(s *oncelog.Store) {
			b.write(s)
			b.pass(s, 30*time.Second)
			if startOf(s, limited) == 0 {
				b.t.Error("retention has not run after 30 s")
			}
		})
	})
}

func TestShortRun_ExpiresOnlyWhatIsUnused(t *testing.T) {
	forEachOldStore(t, func(b *oldStore) {
		ctx := b.t.Context()
		b.run(func(s *oncelog.Store) {
			check(s.Groups().Commit(ctx, "reads", []oncelog.OffsetCommit{oncelog.OffsetOf(partition(0), 0)}, oncelog.CommitOptions{}))
			b.pass(s, 2*time.Minute)
		})
		b.o.OffsetsRetention = time.Minute
		b.o.Transactions.Expiration = time.Minute
		b.run(func(s *oncelog.Store) {
			must(s.NewReader(oncelog.ReaderOptions{Topic: "t", Group: "reads"})).Close()
			b.write(s)
		})
		b.run(func(s *oncelog.Store) {
			wantCommitted(b.t, s, "reads", partition(0), 0)
			wantCommitted(b.t, s, "g", limited, -1)
			if n := s.Transactions().Metrics().IDs; n > 0 {
				b.t.Errorf("%d transactional ids are left", n)
			}
		})
	})
}

func TestShortRun_CloseIsBounded(t *testing.T) {
	forEachOldStore(t, func(b *oldStore) {
		if b.o.Manual {
			return
		}
		b.o.Compaction.BytesPerSecond = 10
		s := must(oncelog.Open("data", b.o))
		b.write(s)
		began := time.Now()
		check(s.Close(b.t.Context()))
		if took := time.Since(began); took > 6*time.Second {
			b.t.Errorf("Close has taken %v", took)
		}
		b.wantDone("retention offsets transactions")
	})
}

func TestShortRun_OwnLog(t *testing.T) {
	o := log.Options{FS: vfs.NewMem(), Config: log.Config{Delete: true, RetentionBytes: 4000, SegmentBytes: 2000}}
	for _, run := range []struct {
		appends int
		removes bool
	}{{20, false}, {0, false}, {1, true}} {
		l := must(log.Open("log", o))
		for range run.appends {
			must(l.Append(t.Context(), recordsOf(batch.Plain, strings.Repeat("x", 500)), log.AppendOptions{}))
		}
		if start := must(l.Close(t.Context())).LogStart; (start > 0) != run.removes {
			t.Errorf("after a run with %d appends the log starts at %d", run.appends, start)
		}
	}
}

// The second run begins with an erasure that waits for its delay, and knows only the first log start.
func TestShortRun_ErasesDeletedRecords(t *testing.T) {
	forEachOldStore(t, func(b *oldStore) {
		for run := range int64(2) {
			b.run(func(s *oncelog.Store) {
				mustAppend(b.t, s, partition(0), secret)
				b.write(s)
			})
			files := &erasing{t: b.t, mem: b.o.FS.(*vfs.Mem)}
			if files.holding("data") == nil {
				b.t.Fatal("no file has the value before its deletion")
			}
			began := time.Now()
			b.run(func(s *oncelog.Store) {
				synctest.Wait()
				must(must(s.Find(partition(0))).DeleteRecords(b.t.Context(), 2*run+1))
			})
			files.checkErased(nil)
			if took := time.Since(began); took > time.Second {
				b.t.Errorf("the run has taken %v", took)
			}
		}
	})
}

// TestShortRun_ReportsErasureThatCompactionHasBlocked closes the store while a slow compaction has the partition.
func TestShortRun_ReportsErasureThatCompactionHasBlocked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		var isReported atomic.Bool
		o := oncelog.Options{FS: vfs.NewMem(), Pread: true, MemoryBytes: 4 << 20, JournalBytes: 1 << 20}
		o.Compaction.MapBytes = 1 << 16
		o.Events = func(e oncelog.Event) {
			if e.Kind == oncelog.EventMaintenanceFailed && e.File == "erasure" {
				isReported.Store(true)
			}
		}
		s := newStore(t, 1, o)
		check(s.CreateTopic(ctx, keyed.Topic, oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact | oncelog.CleanupDelete}))
		p := newProducer(t, s, oncelog.ProducerOptions{})
		for _, key := range []string{"a", "b", "c", "d"} {
			must(p.SendAndWait(ctx, keyed.Topic, message(key, secretLarge)))
		}
		must(s.Compact(ctx, keyed, oncelog.CompactOptions{Active: true}))
		must(p.SendAndWait(ctx, keyed.Topic, message("e", "x")))
		check(s.Close(ctx))

		s = must(oncelog.Open("data", o))
		var compacting sync.WaitGroup
		defer compacting.Wait()
		compacting.Go(func() {
			slow := func(_, _ int64) { time.Sleep(10 * time.Second) }
			_, _ = s.Compact(ctx, keyed, oncelog.CompactOptions{Active: true, Progress: slow}) // Close ends it.
		})
		time.Sleep(time.Second)
		must(must(s.Find(keyed)).DeleteRecords(ctx, 1))
		check(s.Close(ctx))
		if !isReported.Load() {
			t.Error("Close has neither erased the record nor reported that")
		}
	})
}

// leftWork returns an event handler that collects the names of the work that is left.
func leftWork(names *[]string) func(oncelog.Event) {
	return func(e oncelog.Event) {
		if e.Kind == oncelog.EventMaintenanceFailed {
			*names = append(*names, strings.Split(e.File, ", ")...)
		}
	}
}

func TestShortRun_EndedContextReportsTheWork(t *testing.T) {
	forEachOldStore(t, func(b *oldStore) {
		var left []string
		b.o.Events = leftWork(&left)
		s := must(oncelog.Open("data", b.o))
		b.write(s)
		began := time.Now()
		check(s.Close(ended()))
		if took := time.Since(began); took > 0 {
			b.t.Errorf("Close has waited for %v", took)
		}
		must(b.o.FS.Stat("data/.kafka_cleanshutdown"))
		for _, name := range []string{"retention", "compaction", "pruning of committed offsets", "trim the transaction log"} {
			if !slices.Contains(left, name) {
				b.t.Errorf("%q is not among %q", name, left)
			}
		}
		b.wantDone("")

		left = nil
		s = must(oncelog.Open("data", b.o))
		b.write(s)
		b.pass(s, 2*time.Minute)
		check(s.Close(ended()))
		if left != nil {
			b.t.Errorf("a long run has left %q", left)
		}
	})
}

// The store keeps all records, and has no groups, queues or transactions. With Options.Manual, no background task runs
// before Close, as on a busy machine.
func TestShortRun_EndedContextReportsNoAbsentWork(t *testing.T) {
	for _, isManual := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			var left []string
			o := oncelog.Options{FS: vfs.NewMem(), Events: leftWork(&left), Manual: isManual}
			check(newStore(t, 1, o).Close(t.Context()))
			for range 2 {
				s := must(oncelog.Open("data", o))
				mustAppend(t, s, partition(0), "x")
				check(s.Close(ended()))
			}
			if left != nil {
				t.Errorf("with Manual: %v, Close reports %q", isManual, left)
			}
		})
	}
}

func TestShortRun_OwnLogReportsRetention(t *testing.T) {
	var left []string
	o := log.Options{FS: vfs.NewMem(), Config: log.Config{Delete: true, RetentionBytes: 4000}}
	o.Events = func(e log.Event) {
		if e.Kind == log.EventKind(oncelog.EventMaintenanceFailed) {
			left = append(left, e.File)
		}
	}
	synctest.Test(t, func(t *testing.T) {
		for range 2 {
			l := must(log.Open("log", o))
			must(l.Append(t.Context(), recordsOf(batch.Plain, "x"), log.AppendOptions{}))
			must(l.Close(ended()))
		}
	})
	if !slices.Equal(left, []string{"retention"}) {
		t.Errorf("left are %q, want the retention of the second run", left)
	}
}

// The erasure of the first deletion must not count for the second one.
func TestShortRun_ErasesTheLastDeletion(t *testing.T) {
	forEachOldStore(t, func(b *oldStore) {
		b.run(func(s *oncelog.Store) {
			b.write(s)
			mustAppend(b.t, s, partition(0), secret)
			b.write(s)
			must(must(s.Find(partition(0))).DeleteRecords(b.t.Context(), 1))
			b.pass(s, time.Minute)
			must(must(s.Find(partition(0))).DeleteRecords(b.t.Context(), 2))
		})
		(&erasing{t: b.t, mem: b.o.FS.(*vfs.Mem)}).checkErased(nil)
	})
}
