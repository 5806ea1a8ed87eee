package store

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
)

func otherPartition(i int) oncelog.TopicPartition {
	return oncelog.TopicPartition{Topic: "u", Index: int32(i)}
}

var otherInput = []string{"u"}

// withWarnings is withPipelineBed with a function that returns what was logged since its last call.
func withWarnings(t *testing.T, partitions int, values []string, test func(*testing.T, pipelineBed, func() string)) {
	log := &poolBed{}
	o := oncelog.Options{Logger: slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelWarn}))}
	withPipelineBed(t, o, partitions, values, func(t *testing.T, b pipelineBed) {
		test(t, b, func() string {
			log.mu.Lock()
			defer log.mu.Unlock()
			defer log.log.Reset()
			return log.log.String()
		})
	})
}

func wantLogged(t *testing.T, logged string, parts ...string) {
	t.Helper()
	wantMentions(t, errors.New(logged), parts...)
}

// Equal indexes meet in one worker, also in partitions that are added while the pipeline runs.
func TestRunPipeline_MoreTopics(t *testing.T) {
	withWarnings(t, 2, nil, func(t *testing.T, b pipelineBed, logged func() string) {
		ctx := t.Context()
		o := oncelog.PipelineOptions{MoreTopics: otherInput, Workers: 3}
		wantIs(t, b.runToEnd(o, copyRecord), oncelog.ErrUnknownPartition)
		check(b.CreateTopic(ctx, "u", oncelog.TopicConfig{}))
		err := b.runToEnd(o, copyRecord)
		wantIs(t, err, oncelog.ErrInvalidOptions)
		wantMentions(t, err, `"t" has 2 partitions`, `"u" has 1`)
		check(b.runToEnd(oncelog.PipelineOptions{MoreTopics: otherInput}, copyRecord))
		check(b.AddPartitions(ctx, "u", 2))

		collected := make([][]string, o.Workers)
		o.Flush = func(_ context.Context, worker int, out *oncelog.Output) error {
			for _, name := range collected[worker] {
				check(out.Send("out", message("", fmt.Sprint(name, " by ", worker))))
			}
			collected[worker] = nil
			return nil
		}
		collect := func(_ context.Context, r *oncelog.Record, _ *oncelog.Output) error {
			collected[r.Index%3] = append(collected[r.Index%3], r.TopicPartition.String())
			return nil
		}
		stop := b.start(o, collect)
		check(b.AddPartitions(ctx, "u", 5))
		mustAppend(t, b.Store, otherPartition(4), "x")
		synctest.Wait()
		wantLogged(t, logged(), "no longer have the same number of partitions")
		check(b.AddPartitions(ctx, "t", 5))
		want := []string{"u-4 by 1"}
		for i := range 5 {
			for _, tp := range []oncelog.TopicPartition{partition(i), otherPartition(i)} {
				mustAppend(t, b.Store, tp, "x")
				synctest.Wait()
				want = append(want, fmt.Sprint(tp, " by ", i%3))
			}
		}
		wantIs(t, stop(), nil)
		check(b.runToEnd(o, collect))
		b.wantOutput(want...)

		stop = b.start(o, collect)
		check(b.DeleteTopic(ctx, "u"))
		synctest.Wait()
		wantIs(t, stop(), oncelog.ErrUnknownPartition)
	})
}

// One read has the whole backlog, and the handler needs 10 s for it.
func TestRunPipeline_SlowBacklogLeavesTurnsToOthers(t *testing.T) {
	backlog := jobNames(200)
	withPipelineBed(t, oncelog.Options{}, 1, backlog, func(t *testing.T, b pipelineBed) {
		check(b.CreateTopic(t.Context(), "u", oncelog.TopicConfig{}))
		var seen []string
		check(b.runToEnd(oncelog.PipelineOptions{MoreTopics: otherInput}, func(_ context.Context, r *oncelog.Record, _ *oncelog.Output) error {
			if len(seen) == 0 {
				mustAppend(t, b.Store, otherPartition(0), "urgent")
			}
			seen = append(seen, string(r.Value))
			time.Sleep(50 * time.Millisecond)
			return nil
		}))
		at := slices.Index(seen, "urgent")
		if at < 0 || at > 70 || !slices.Equal(slices.Delete(seen, at, at+1), backlog) {
			t.Errorf("the record of the other input is number %d, among %q", at, seen)
		}
	})
}

// Whatever fails, the output has precisely the records before the committed offset, and the next call sends the others.
func TestRunPipeline_FlushCommitsWithItsRecords(t *testing.T) {
	bad := errors.New("bad row")
	for text, fail := range map[string]func(*oncelog.Output) error{
		"offset 57":                  nil, // The handler fails after it has collected its record.
		"Flush of worker 0: bad row": func(*oncelog.Output) error { return bad },
		"has panicked: no table":     func(*oncelog.Output) error { panic("no table") },
		"runtime.Goexit":             func(*oncelog.Output) error { runtime.Goexit(); return nil },
		`send to topic "none"`:       func(out *oncelog.Output) error { _ = out.Send("none", oncelog.Message{}); return nil },
	} {
		values := jobNames(100)
		withPipelineBed(t, oncelog.Options{}, 1, values, func(t *testing.T, b pipelineBed) {
			run := func(failing string) error {
				var rows []string
				flush := func(_ context.Context, _ int, out *oncelog.Output) error {
					for _, row := range rows {
						check(out.Send("out", message("", row)))
					}
					if fail != nil && slices.Contains(rows, failing) {
						return fail(out)
					}
					rows = nil
					return nil
				}
				return b.runToEnd(oncelog.PipelineOptions{Flush: flush}, func(_ context.Context, r *oncelog.Record, _ *oncelog.Output) error {
					rows = append(rows, string(r.Value))
					if fail == nil && string(r.Value) == failing {
						return bad
					}
					return nil
				})
			}
			for range 7 {
				wantMentions(t, run(values[57]), text)
				b.wantNoneOngoing()
				b.wantOutput(values[:b.offset(0)]...)
			}
			b.wantOutput(values[:57]...)
			check(run(""))
			b.wantOutput(values...)
		})
	}
}

// This Flush leaves its work when its context ends, and returns nil.
func TestRunPipeline_StopDuringFlush(t *testing.T) {
	withPipelineBed(t, oncelog.Options{}, 1, []string{"a"}, func(t *testing.T, b pipelineBed) {
		careless := func(ctx context.Context, _ int, _ *oncelog.Output) error {
			<-ctx.Done()
			return nil
		}
		wantIs(t, b.start(oncelog.PipelineOptions{Flush: careless}, copyRecord)(), nil)
		b.wantOutput()
		check(b.runToEnd(oncelog.PipelineOptions{}, copyRecord))
		b.wantOutput("a")
	})
}

// tickLog has the ticks of a pipeline with one worker, and fails the test if a record is older than one of them.
type tickLog struct {
	t     *testing.T
	delay time.Duration // of the handler

	mu    sync.Mutex
	times []time.Time
}

func (l *tickLog) tick(_ context.Context, _ int, caughtUp time.Time, _ *oncelog.Output) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.times = append(l.times, caughtUp)
	return nil
}

func (l *tickLog) handle(_ context.Context, r *oncelog.Record, _ *oncelog.Output) error {
	time.Sleep(l.delay)
	if _, last := l.last(); time.UnixMilli(r.Timestamp).Before(last) {
		l.t.Errorf("record %d of %s is from %v, and comes after the tick for %v", r.Offset, r.TopicPartition, time.UnixMilli(r.Timestamp), last)
	}
	return nil
}

// last returns the number of ticks, and the time of the last one.
func (l *tickLog) last() (int, time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.times) == 0 {
		return 0, time.Time{}
	}
	return len(l.times), l.times[len(l.times)-1]
}

func (l *tickLog) wantRecent() {
	l.t.Helper()
	if _, last := l.last(); time.Since(last) > 2*time.Second {
		l.t.Errorf("at %v, the last tick is for %v", time.Now(), last)
	}
}

// Each worker ticks, even one without a partition.
func TestRunPipeline_TickWithoutInput(t *testing.T) {
	withPipelineBed(t, oncelog.Options{Manual: true}, 1, nil, func(t *testing.T, b pipelineBed) {
		began := time.Now()
		var calls [2]int
		stop := b.start(oncelog.PipelineOptions{Workers: 2, Tick: func(_ context.Context, worker int, caughtUp time.Time, out *oncelog.Output) error {
			calls[worker]++
			if caughtUp.Sub(began) == 10*time.Second {
				return out.Send("out", message("", "closed"))
			}
			return nil
		}}, copyRecord)
		before := b.Metrics().AppendedBytes
		time.Sleep(9500 * time.Millisecond)
		if n := b.Metrics().AppendedBytes - before; n != 0 {
			t.Errorf("ticks that send nothing have written %d bytes", n)
		}
		time.Sleep(time.Second)
		b.wantOutput("closed", "closed")
		wantIs(t, stop(), nil)
		if calls != [2]int{11, 11} {
			t.Errorf("the workers have had %v ticks in 10.5 s", calls)
		}
	})
}

func TestRunPipeline_TickWaitsForEarlierRecords(t *testing.T) {
	for name, cause := range map[string]func(b pipelineBed){
		"backlog": func(b pipelineBed) {
			p := newProducer(b.t, b.Store, oncelog.ProducerOptions{})
			must(p.SendAndWait(b.t.Context(), "u", slices.Repeat([]oncelog.Message{message("", "x")}, 50)...))
			time.Sleep(5 * time.Second)
		},
		"ongoing transaction": func(b pipelineBed) {
			tx := leaveOngoing(b.t, b.Store, "slow", "u", "x")
			time.Sleep(5 * time.Second)
			check(tx.Commit(b.t.Context()))
		},
		"aborted transaction": func(b pipelineBed) {
			tx := leaveOngoing(b.t, b.Store, "slow", "u", "x")
			time.Sleep(5 * time.Second)
			check(tx.Abort(b.t.Context()))
		},
		"added partition": func(b pipelineBed) {
			check(b.AddPartitions(b.t.Context(), "u", 2))
			tx := must(newProducer(b.t, b.Store, oncelog.ProducerOptions{TransactionalID: "slow"}).Begin(b.t.Context()))
			must(tx.SendTo(b.t.Context(), otherPartition(1), message("", "x")))
			time.Sleep(5 * time.Second)
			check(tx.Commit(b.t.Context()))
		},
	} {
		t.Run(name, func(t *testing.T) {
			withPipelineBed(t, oncelog.Options{}, 1, nil, func(t *testing.T, b pipelineBed) {
				check(b.CreateTopic(t.Context(), "u", oncelog.TopicConfig{}))
				ticks := &tickLog{t: t, delay: 100 * time.Millisecond}
				stop := b.start(oncelog.PipelineOptions{MoreTopics: otherInput, Tick: ticks.tick}, ticks.handle)
				time.Sleep(500 * time.Millisecond)
				cause(b)
				time.Sleep(2 * time.Second)
				ticks.wantRecent()
				wantIs(t, stop(), nil)
			})
		})
	}
}

// The input always has an ongoing transaction, so the worker never reaches its end.
func TestRunPipeline_TickUnderConstantLoad(t *testing.T) {
	withPipelineBed(t, oncelog.Options{}, 1, nil, func(t *testing.T, b pipelineBed) {
		loading, endLoad := context.WithCancel(t.Context())
		var load sync.WaitGroup
		for _, id := range []string{"a", "b"} {
			load.Go(func() {
				for loading.Err() == nil {
					tx := leaveOngoing(t, b.Store, id, "t", "x")
					time.Sleep(300 * time.Millisecond)
					check(tx.Commit(t.Context()))
				}
			})
			time.Sleep(110 * time.Millisecond)
		}
		ticks := &tickLog{t: t}
		o := oncelog.PipelineOptions{Tick: ticks.tick}
		check(b.runToEnd(o, ticks.handle))
		if n, _ := ticks.last(); n != 1 {
			t.Errorf("a call with StopAtEnd has had %d ticks", n)
		}
		stop := b.start(o, ticks.handle)
		for range 4 {
			time.Sleep(time.Second)
			ticks.wantRecent()
		}
		wantIs(t, stop(), nil)
		endLoad()
		load.Wait()
	})
}

func TestRunPipeline_TickFails(t *testing.T) {
	withPipelineBed(t, oncelog.Options{}, 1, []string{"a", "b"}, func(t *testing.T, b pipelineBed) {
		bad := errors.New("bad window")
		failure := bad
		o := oncelog.PipelineOptions{Tick: func(_ context.Context, _ int, _ time.Time, out *oncelog.Output) error {
			return errors.Join(out.Send("out", message("", "tick")), failure)
		}}
		err := b.runToEnd(o, copyRecord)
		wantIs(t, err, bad)
		wantMentions(t, err, "Tick of worker 0")
		b.wantOutput("a")
		failure = nil
		check(b.runToEnd(o, copyRecord))
		b.wantOutput("a", "b", "tick")
	})
}

func TestRunPipeline_StopAtEndWarnsOfOldTransaction(t *testing.T) {
	withWarnings(t, 1, nil, func(t *testing.T, b pipelineBed, logged func() string) {
		leaveOngoing(t, b.Store, "crashed", "t", "ongoing")
		mustAppend(t, b.Store, partition(0), "hidden")
		ticks := &tickLog{t: t}
		check(b.runToEnd(oncelog.PipelineOptions{Tick: ticks.tick}, copyRecord))
		if n, _ := ticks.last(); n != 0 || strings.Contains(logged(), "crashed") {
			t.Errorf("a young transaction has caused a warning, or allowed %d ticks", n)
		}
		time.Sleep(10 * time.Second)
		check(b.runToEnd(oncelog.PipelineOptions{}, copyRecord))
		wantLogged(t, logged(), "stops at an ongoing transaction", "topic=t", "transactional_id=crashed")
	})
}

func TestRunPipeline_StopAtEndWarnsAtOnceAfterCrash(t *testing.T) {
	mem := oncelog.NewMemFS()
	withPipelineBed(t, oncelog.Options{FS: mem}, 1, nil, func(t *testing.T, b pipelineBed) {
		leaveOngoing(t, b.Store, "crashed", "t", "ongoing")
		time.Sleep(100 * time.Millisecond)
		log := &poolBed{t: t}
		o := oncelog.Options{FS: mem.CrashClone(oncelog.CrashOptions{}), JournalBytes: 4 << 20, Logger: slog.New(slog.NewTextHandler(log, nil))}
		b.Store = must(oncelog.Open("data", o))
		check(b.runToEnd(oncelog.PipelineOptions{}, copyRecord))
		check(b.Close(t.Context()))
		log.wantLogged("stops at an ongoing transaction")
	})
}

func TestRunPipeline_CloseEndsWaitingHandler(t *testing.T) {
	withPipelineBed(t, oncelog.Options{}, 1, []string{"a"}, func(t *testing.T, b pipelineBed) {
		stop := b.start(oncelog.PipelineOptions{}, func(ctx context.Context, _ *oncelog.Record, _ *oncelog.Output) error {
			<-ctx.Done()
			return ctx.Err()
		})
		check(b.Close(t.Context()))
		synctest.Wait()
		wantIs(t, stop(), oncelog.ErrClosed)
	})
}

// The only worker is in its handler, so none would notice the end of the store.
func TestRunPool_CloseEndsWaitingHandler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newPoolBed(t, oncelog.Options{Direct: true}, "a")
		var hasEnded atomic.Bool
		stop := b.start(oncelog.PoolOptions{Workers: 1}, func(ctx context.Context, _ *oncelog.Delivery, _ *oncelog.Txn) error {
			<-ctx.Done()
			hasEnded.Store(true)
			return ctx.Err()
		})
		synctest.Wait()
		check(b.Close(t.Context()))
		synctest.Wait()
		if !hasEnded.Load() {
			t.Error("the handler still waits")
		}
		wantIs(t, stop(), oncelog.ErrClosed)
	})
}

// Without a logger of the store, the warnings of a pool go to the program's default logger.
func TestSkippedRecords_NoLogger(t *testing.T) {
	log := &poolBed{t: t}
	defer slog.SetDefault(slog.Default())
	slog.SetDefault(slog.New(slog.NewTextHandler(log, nil)))
	synctest.Test(t, func(t *testing.T) {
		b := pipelineBed{newStore(t, 1, oncelog.Options{Direct: true}), t}
		runPool := func() {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			o := oncelog.PoolOptions{Queue: oncelog.QueueOptions{Group: "jobs", Topic: "t"}}
			check(b.RunPool(ctx, o, func(context.Context, *oncelog.Delivery, *oncelog.Txn) error { return nil }))
		}
		mustAppend(t, b.Store, partition(0), "a")
		runPool()
		mustAppend(t, b.Store, partition(0), "deleted", "b")
		must(must(b.Find(partition(0))).DeleteRecords(t.Context(), 2))
		runPool()
		check(b.Close(t.Context()))
	})
	log.wantLogged("deleted or compacted before share group")
}
