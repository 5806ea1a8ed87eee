package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/tier/membucket"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/txn"
)

type recordHandler = func(context.Context, *oncelog.Record, *oncelog.Output) error

// pipelineBed is a store for a pipeline of the group "g" from the topic "t" to the topic "out".
type pipelineBed struct {
	*oncelog.Store
	t *testing.T
}

// withPipelineBed runs a test in a synctest bubble. The values are in the first of the input's partitions.
func withPipelineBed(t *testing.T, o oncelog.Options, partitions int, values []string, test func(*testing.T, pipelineBed)) {
	synctest.Test(t, func(t *testing.T) {
		o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
		if !o.Direct {
			o.JournalBytes = 4 << 20 // The default makes the tests slow.
		}
		b := pipelineBed{newStore(t, partitions, o), t}
		check(b.CreateTopic(t.Context(), "out", oncelog.TopicConfig{}))
		if len(values) > 0 {
			mustAppend(t, b.Store, partition(0), values...)
		}
		test(t, b)
	})
}

func copyRecord(_ context.Context, r *oncelog.Record, out *oncelog.Output) error {
	return out.Send("out", oncelog.Message{Value: r.Value})
}

func (b pipelineBed) runToEnd(o oncelog.PipelineOptions, handle recordHandler) error {
	o.Group, o.Topic, o.StopAtEnd = "g", "t", true
	return b.RunPipeline(b.t.Context(), o, handle)
}

// start runs a pipeline until it is idle. stop ends it, and returns its error.
func (b pipelineBed) start(o oncelog.PipelineOptions, handle recordHandler) (stop func() error) {
	o.Group, o.Topic = "g", "t"
	ctx, cancel := context.WithCancel(b.t.Context())
	ended := make(chan error, 1)
	go func() { ended <- b.RunPipeline(ctx, o, handle) }()
	synctest.Wait()
	return func() error {
		cancel()
		return <-ended
	}
}

// wantOutput compares the committed output, in its order.
func (b pipelineBed) wantOutput(want ...string) {
	b.t.Helper()
	var got []string
	for r, err := range newReader(b.t, b.Store, oncelog.ReaderOptions{Topic: "out", Isolation: oncelog.ReadCommitted}).Records(b.t.Context()) {
		check(err)
		got = append(got, string(r.Value))
	}
	if !slices.Equal(got, want) {
		b.t.Errorf("the output is %q, want %q", got, want)
	}
}

func (b pipelineBed) wantNoneOngoing() {
	b.t.Helper()
	if ongoing := b.Transactions().List(txn.Filter{States: []txn.State{txn.Ongoing}}); len(ongoing) > 0 {
		b.t.Errorf("these transactions are ongoing: %+v", ongoing)
	}
}

func (b pipelineBed) offset(index int) int64 {
	return must(b.Groups().Fetch(b.t.Context(), nil, "g", []oncelog.TopicPartition{partition(index)}, false))[0].Offset
}

// leaveOngoing begins a transaction whose record is in a log.
func leaveOngoing(t *testing.T, s *oncelog.Store, id, topic, value string) *oncelog.Txn {
	p := newProducer(t, s, oncelog.ProducerOptions{TransactionalID: id})
	tx := must(p.Begin(t.Context()))
	must(tx.SendTo(t.Context(), oncelog.TopicPartition{Topic: topic}, message("", value)))
	check(p.Flush(t.Context()))
	return tx
}

func wantMentions(t *testing.T, err error, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if err == nil || !strings.Contains(err.Error(), part) {
			t.Errorf("got the error %v, want one with %q", err, part)
		}
	}
}

// fullBatch is a message that is appended at once, so that its transaction is ongoing while the handler runs.
var fullBatch = oncelog.Message{Value: make([]byte, 200<<10)}

func TestRunPipeline_KeepsRecordsWhole(t *testing.T) {
	for _, codec := range []batch.Codec{batch.CodecNone, batch.CodecLZ4} {
		values := jobNames(5000)
		withPipelineBed(t, oncelog.Options{Direct: codec == batch.CodecLZ4}, 1, values, func(t *testing.T, b pipelineBed) {
			check(b.CreateTopic(t.Context(), "keyed", oncelog.TopicConfig{Partitions: 3}))
			check(b.CreateTopic(t.Context(), "control", oncelog.TopicConfig{Partitions: 3}))
			control := newProducer(t, b.Store, oncelog.ProducerOptions{})
			check(b.runToEnd(oncelog.PipelineOptions{Compression: codec}, func(ctx context.Context, r *oncelog.Record, out *oncelog.Output) error {
				m := oncelog.Message{Key: r.Value, Headers: []batch.RecordHeader{{Key: "h", Value: r.Value}}}
				if r.Offset%2 == 0 {
					m.Timestamp = time.UnixMilli(r.Offset)
				}
				must(control.Send(ctx, "control", m))
				return errors.Join(out.Send("keyed", m), copyRecord(ctx, r, out))
			}))
			check(control.Flush(t.Context()))
			b.wantOutput(values...)
			read := func(topic string) (all []string) {
				check(b.ReadTopic(t.Context(), topic, func(r *oncelog.Record) error {
					all = append(all, fmt.Sprintf("%d %d %s %t %v", r.Index, r.Timestamp, r.Key, r.Value == nil, r.Headers))
					return nil
				}))
				return slices.Sorted(slices.Values(all))
			}
			if got := read("keyed"); len(got) != len(values) || !slices.Equal(got, read("control")) {
				t.Errorf("%v: the %d records differ from those of a Producer", codec, len(got))
			}
			results := must(b.Fetch(t.Context(), []oncelog.FetchRequest{{Topic: "out"}}, oncelog.FetchOptions{}))
			defer results[0].Close()
			if got := must(batch.Parse(results[0].Bytes())).Codec(); got != codec {
				t.Errorf("the output has the codec %v, want %v", got, codec)
			}
		})
	}
}

func TestRunPipeline_Refused(t *testing.T) {
	withPipelineBed(t, oncelog.Options{}, 1, nil, func(t *testing.T, b pipelineBed) {
		stop := b.start(oncelog.PipelineOptions{}, copyRecord)
		for text, o := range map[string]oncelog.PipelineOptions{
			"needs a Group":        {Topic: "t"},
			"and a Topic":          {Group: "g"},
			"Workers is -1":        {Group: "g", Topic: "t", Workers: -1},
			"Workers is 1001":      {Group: "g", Topic: "t", Workers: 1001},
			`MoreTopics has ""`:    {Group: "g", Topic: "t", MoreTopics: []string{""}},
			`MoreTopics has "t"`:   {Group: "g", Topic: "t", MoreTopics: []string{"t"}},
			`MoreTopics has "out"`: {Group: "g", Topic: "t", MoreTopics: []string{"out", "out"}},
			"Compression is 9":     {Group: "g", Topic: "t", Compression: 9},
		} {
			err := b.RunPipeline(t.Context(), o, copyRecord)
			wantIs(t, err, oncelog.ErrInvalidOptions)
			wantMentions(t, err, text)
		}
		wantIs(t, b.runToEnd(oncelog.PipelineOptions{}, nil), oncelog.ErrInvalidOptions)
		wantIs(t, b.RunPipeline(t.Context(), oncelog.PipelineOptions{Group: "g", Topic: "none"}, copyRecord), oncelog.ErrUnknownPartition)
		wantIs(t, stop(), nil) // None of them has fenced it.
		wantMentions(t, new(oncelog.Output).Send("out", oncelog.Message{}), "not from RunPipeline")
	})
}

// Each failure commits nothing of its record, and repeated calls commit all records before it.
func TestRunPipeline_FailingRecord(t *testing.T) {
	bad := errors.New("bad order")
	for text, fail := range map[string]func(*oncelog.Output) error{
		"bad order":             func(out *oncelog.Output) error { return errors.Join(out.Send("out", fullBatch), bad) },
		"has panicked: no bill": func(out *oncelog.Output) error { _ = out.Send("out", message("", "x")); panic("no bill") },
		"nil pointer":           func(*oncelog.Output) error { return (*oncelog.OffsetError)(nil) },
		"runtime.Goexit":        func(*oncelog.Output) error { runtime.Goexit(); return nil },
		`ends the pipeline: send to topic "none"`: func(out *oncelog.Output) error {
			_ = out.Send("none", oncelog.Message{})
			return nil
		},
		`ends the pipeline: send to topic "out": a record to out-0`: func(out *oncelog.Output) error {
			_ = out.Send("out", oncelog.Message{Value: make([]byte, 2<<20)})
			return nil
		},
	} {
		values := jobNames(100)
		withPipelineBed(t, oncelog.Options{}, 1, values, func(t *testing.T, b pipelineBed) {
			for range 7 {
				err := b.runToEnd(oncelog.PipelineOptions{}, func(ctx context.Context, r *oncelog.Record, out *oncelog.Output) error {
					if r.Offset == 57 {
						return fail(out)
					}
					return copyRecord(ctx, r, out)
				})
				if wantMentions(t, err, text); text != "runtime.Goexit" {
					wantMentions(t, err, `offset 57 of topic "t", partition 0`)
				}
				b.wantNoneOngoing()
				b.wantOutput(values[:b.offset(0)]...)
			}
			b.wantOutput(values[:57]...)
			check(b.runToEnd(oncelog.PipelineOptions{}, copyRecord))
			b.wantOutput(values...)
		})
	}
}

func TestRunPipeline_FailureBeforeSendCommitsEarlierRecords(t *testing.T) {
	values, bad := jobNames(100), errors.New("bad order")
	withPipelineBed(t, oncelog.Options{}, 1, values, func(t *testing.T, b pipelineBed) {
		wantIs(t, b.runToEnd(oncelog.PipelineOptions{}, func(ctx context.Context, r *oncelog.Record, out *oncelog.Output) error {
			if r.Offset == 57 {
				return bad
			}
			return copyRecord(ctx, r, out)
		}), bad)
		b.wantOutput(values[:57]...)
	})
}

func TestRunPipeline_OutputAfterItsCall(t *testing.T) {
	withPipelineBed(t, oncelog.Options{}, 1, []string{"a", "b"}, func(t *testing.T, b pipelineBed) {
		var kept *oncelog.Output
		err := b.runToEnd(oncelog.PipelineOptions{}, func(ctx context.Context, r *oncelog.Record, out *oncelog.Output) error {
			if kept != nil {
				wantIs(t, kept.Send("out", message("", "late")), oncelog.ErrTxnEnded)
			}
			kept = out
			return copyRecord(ctx, r, out)
		})
		wantMentions(t, err, "after its handler had returned")
		wantIs(t, kept.Send("out", message("", "late")), oncelog.ErrTxnEnded)
		b.wantOutput("a")
	})
}

// The first Send waits for a full disk, so the second one overlaps it.
func TestRunPipeline_OverlappingSends(t *testing.T) {
	if sample.IsRace {
		t.Skip("this test makes a data race on purpose, so it runs only without the race detector")
	}
	mem := oncelog.NewMemFS()
	withPipelineBed(t, oncelog.Options{FS: mem, Direct: true}, 1, []string{"a"}, func(t *testing.T, b pipelineBed) {
		err := b.runToEnd(oncelog.PipelineOptions{}, func(ctx context.Context, r *oncelog.Record, out *oncelog.Output) error {
			check(out.Send("out", fullBatch))
			mem.SetCapacity(mem.Used())
			var sender sync.WaitGroup
			sender.Go(func() {
				for out.Send("out", fullBatch) == nil {
				}
			})
			synctest.Wait()
			_ = copyRecord(ctx, r, out)
			sender.Wait()
			mem.SetCapacity(0)
			return nil
		})
		wantMentions(t, err, "two goroutines at once")
		b.wantNoneOngoing()
		check(b.runToEnd(oncelog.PipelineOptions{}, copyRecord))
		b.wantOutput("a")
	})
}

// After many quick records, a handler suddenly takes seconds.
func TestRunPipeline_SlowHandlerMakesProgress(t *testing.T) {
	values := jobNames(310)
	withPipelineBed(t, oncelog.Options{}, 1, values, func(t *testing.T, b pipelineBed) {
		check(b.runToEnd(oncelog.PipelineOptions{}, func(ctx context.Context, r *oncelog.Record, out *oncelog.Output) error {
			if r.Offset >= 300 {
				time.Sleep(10 * time.Second)
			}
			if r.Offset > 300 && b.offset(0) != r.Offset {
				t.Errorf("during record %d, the committed offset is %d", r.Offset, b.offset(0))
			}
			return out.Send("out", message("", strconv.FormatInt(time.Now().UnixMilli(), 10)))
		}))
		check(b.ReadTopic(t.Context(), "out", func(r *oncelog.Record) error {
			if got := strconv.FormatInt(r.Timestamp, 10); got != string(r.Value) {
				t.Errorf("a record that was sent at %s has the timestamp %s", r.Value, got)
			}
			return nil
		}))
	})
}

func TestRunPipeline_Timeout(t *testing.T) {
	withPipelineBed(t, oncelog.Options{}, 1, []string{"a"}, func(t *testing.T, b pipelineBed) {
		err := b.runToEnd(oncelog.PipelineOptions{}, func(_ context.Context, _ *oncelog.Record, out *oncelog.Output) error {
			defer time.Sleep(2 * time.Minute)
			return out.Send("out", fullBatch)
		})
		wantMentions(t, err, "timeout of 1m0s")
		if errors.Is(err, txn.ErrProducerFenced) {
			t.Errorf("the error looks like that of a second call: %v", err)
		}
		b.wantOutput()
	})
}

func TestRunPipeline_WritesOnlyWhatHasMoved(t *testing.T) {
	withPipelineBed(t, oncelog.Options{}, 20, nil, func(t *testing.T, b pipelineBed) {
		stop := b.start(oncelog.PipelineOptions{}, copyRecord)
		for range 10 {
			mustAppend(t, b.Store, partition(7), "x")
			synctest.Wait()
		}
		// The start commits 20 offsets, and each transaction has one offset and a marker.
		offsets := must(b.Find(b.Transactions().OffsetsPartition("g")))
		if got := must(offsets.Offsets()).LogEnd; got != 20+10+10 {
			t.Errorf("10 commits have written %d records", got)
		}
		check(leaveOngoing(t, b.Store, "other", "t", "aborted").Abort(t.Context()))
		synctest.Wait()
		if got := b.offset(0); got != 2 {
			t.Errorf("the offset after an aborted record and its marker is %d", got)
		}
		before := b.Metrics().AppendedBytes
		time.Sleep(time.Minute)
		wantIs(t, stop(), nil)
		if n := b.Metrics().AppendedBytes - before; n != 0 {
			t.Errorf("an idle pipeline has written %d bytes", n)
		}
		b.wantOutput(slices.Repeat([]string{"x"}, 10)...)
	})
}

func TestRunPipeline_WorkersDivideAddedPartitions(t *testing.T) {
	withPipelineBed(t, oncelog.Options{}, 1, nil, func(t *testing.T, b pipelineBed) {
		var running atomic.Int32
		stop := b.start(oncelog.PipelineOptions{Workers: 4}, func(ctx context.Context, r *oncelog.Record, out *oncelog.Output) error {
			running.Add(1)
			time.Sleep(time.Second)
			return copyRecord(ctx, r, out)
		})
		check(b.AddPartitions(t.Context(), "t", 8))
		values := jobNames(8)
		for i, value := range values {
			mustAppend(t, b.Store, partition(i), value)
		}
		synctest.Wait()
		if n := running.Load(); n != 4 {
			t.Errorf("%d handlers run at once", n)
		}
		time.Sleep(3 * time.Second)
		wantIs(t, stop(), nil)
		wantOutput(t, b.Store, values...)
	})
}

// The first call has more workers, and one of them is stuck in an ongoing transaction.
func TestRunPipeline_SecondCallFencesFirst(t *testing.T) {
	withPipelineBed(t, oncelog.Options{}, 4, nil, func(t *testing.T, b pipelineBed) {
		mustAppend(t, b.Store, partition(3), "a")
		resume := make(chan struct{})
		stop := b.start(oncelog.PipelineOptions{Workers: 4}, func(ctx context.Context, r *oncelog.Record, out *oncelog.Output) error {
			check(out.Send("out", fullBatch))
			<-resume
			wantIs(t, context.Cause(ctx), txn.ErrProducerFenced)
			_ = out.Send("out", fullBatch)
			return nil
		})
		began := time.Now()
		check(b.runToEnd(oncelog.PipelineOptions{Load: func(context.Context) error {
			b.wantNoneOngoing()
			return nil
		}}, copyRecord))
		close(resume)
		wantIs(t, stop(), txn.ErrProducerFenced)
		if took := time.Since(began); took > time.Second {
			t.Errorf("the takeover has taken %v", took)
		}
		b.wantOutput("a")
	})
}

// A crash has left the transactions of a worker that no longer exists, and of a loop by hand.
func TestRunPipeline_FencesOrphans(t *testing.T) {
	withPipelineBed(t, oncelog.Options{}, 1, []string{"a", "b", "c"}, func(t *testing.T, b pipelineBed) {
		ctx := t.Context()
		check(b.Groups().Commit(ctx, "g", []oncelog.OffsetCommit{oncelog.OffsetOf(partition(0), 1)}, oncelog.CommitOptions{}))
		leaveOngoing(t, b.Store, "oncelog-pipeline-g-7", "out", "orphan")
		otherGroup := leaveOngoing(t, b.Store, "oncelog-pipeline-g-1-0", "t", "ongoing")
		check(leaveOngoing(t, b.Store, "loop", "out", "b").SendOffsets(ctx, "g", oncelog.OffsetOf(partition(0), 2)))
		_, err := b.NewReader(oncelog.ReaderOptions{Topic: "t", Group: "g"})
		wantIs(t, err, oncelog.ErrUnstable)
		wantMentions(t, err, `transactional id "loop"`)

		check(b.runToEnd(oncelog.PipelineOptions{}, copyRecord))
		b.wantOutput("b", "c")
		check(otherGroup.Commit(ctx))
		wantRecords(t, newReader(t, b.Store, oncelog.ReaderOptions{Topic: "t", Group: "g"}), "0:3=ongoing")
	})
}

func TestRunPipeline_Stop(t *testing.T) {
	withPipelineBed(t, oncelog.Options{}, 1, []string{"a", "b"}, func(t *testing.T, b pipelineBed) {
		// This handler leaves its work for the second record when its context ends, and returns nil.
		careless := func(ctx context.Context, r *oncelog.Record, out *oncelog.Output) error {
			if r.Offset == 0 {
				return copyRecord(ctx, r, out)
			}
			check(out.Send("out", fullBatch))
			<-ctx.Done()
			return nil
		}
		began := time.Now()
		wantIs(t, b.start(oncelog.PipelineOptions{}, careless)(), nil)
		wantIs(t, b.start(oncelog.PipelineOptions{StopAtEnd: true}, careless)(), context.Canceled)
		if took := time.Since(began); took > time.Second {
			t.Errorf("the stops have taken %v", took)
		}
		b.wantNoneOngoing()

		stuck := b.start(oncelog.PipelineOptions{}, func(_ context.Context, _ *oncelog.Record, out *oncelog.Output) error {
			defer time.Sleep(20 * time.Second)
			return out.Send("out", fullBatch)
		})
		wantMentions(t, stuck(), "a handler still runs")
		b.wantNoneOngoing()
		time.Sleep(time.Minute)
		check(b.runToEnd(oncelog.PipelineOptions{}, copyRecord))
		b.wantOutput("a", "b")

		closed := b.start(oncelog.PipelineOptions{Workers: 2}, copyRecord)
		check(b.Close(t.Context()))
		synctest.Wait()
		wantIs(t, closed(), oncelog.ErrClosed)
	})
}

func TestRunPipeline_LoadFails(t *testing.T) {
	withPipelineBed(t, oncelog.Options{}, 1, []string{"a"}, func(t *testing.T, b pipelineBed) {
		bad := errors.New("bad state")
		wantIs(t, b.runToEnd(oncelog.PipelineOptions{Load: func(context.Context) error { return bad }}, copyRecord), bad)
		b.wantOutput()
	})
}

func TestRunPipeline_StopsAtEndDespiteAppends(t *testing.T) {
	withPipelineBed(t, oncelog.Options{}, 1, jobNames(10), func(t *testing.T, b pipelineBed) {
		check(b.runToEnd(oncelog.PipelineOptions{}, func(_ context.Context, r *oncelog.Record, _ *oncelog.Output) error {
			if r.Offset > 1000 {
				return errors.New("the pipeline chases the appends")
			}
			mustAppend(t, b.Store, partition(0), "more")
			return nil
		}))
		if got := b.offset(0); got < 10 {
			t.Errorf("the committed offset is %d", got)
		}
	})
}

// The input loses records that the pipeline has not read, and is then replaced by a new topic.
func TestRunPipeline_InputIsTrimmedAndReplaced(t *testing.T) {
	withPipelineBed(t, oncelog.Options{}, 1, []string{"a"}, func(t *testing.T, b pipelineBed) {
		ctx := t.Context()
		check(b.runToEnd(oncelog.PipelineOptions{}, copyRecord))
		mustAppend(t, b.Store, partition(0), "deleted", "b")
		must(must(b.Find(partition(0))).DeleteRecords(ctx, 2))
		wantIs(t, b.runToEnd(oncelog.PipelineOptions{}, copyRecord), oncelog.ErrOffsetOutOfRange)
		b.commit(0, 2)
		check(b.runToEnd(oncelog.PipelineOptions{}, copyRecord))

		mustAppend(t, b.Store, partition(0), "of the old topic")
		err := b.runToEnd(oncelog.PipelineOptions{}, func(ctx context.Context, r *oncelog.Record, out *oncelog.Output) error {
			check(b.DeleteTopic(ctx, "t"))
			check(b.CreateTopic(ctx, "t", oncelog.TopicConfig{}))
			mustAppend(t, b.Store, partition(0), "c", "d", "e", "f", "g")
			return copyRecord(ctx, r, out)
		})
		wantIs(t, err, oncelog.ErrUnknownPartition)
		check(b.runToEnd(oncelog.PipelineOptions{}, copyRecord))
		b.wantOutput("a", "b", "c", "d", "e", "f", "g")
	})
}

func TestRunPipeline_FullDisk(t *testing.T) {
	for _, direct := range []bool{false, true} {
		for _, size := range []int{1, 20_000} {
			mem, values := oncelog.NewMemFS(), jobNames(300)
			withPipelineBed(t, oncelog.Options{FS: mem, Direct: direct}, 1, values, func(t *testing.T, b pipelineBed) {
				calls := 0
				stop := b.start(oncelog.PipelineOptions{}, func(_ context.Context, r *oncelog.Record, out *oncelog.Output) error {
					calls++
					if calls == 10 {
						mem.SetCapacity(mem.Used())
					}
					return out.Send("out", oncelog.Message{Key: make([]byte, size), Value: r.Value})
				})
				time.Sleep(10 * time.Second)
				if size > 1 && b.offset(0) == int64(len(values)) {
					t.Errorf("direct %t: the disk was never full", direct)
				}
				mem.SetCapacity(0)
				time.Sleep(10 * time.Second)
				wantIs(t, stop(), nil)
				b.wantOutput(values...)
				if calls != len(values) {
					t.Errorf("the handler has seen %d records", calls)
				}
			})
		}
	}
}

func TestRunPipeline_WaitsForBucket(t *testing.T) {
	for _, stopsAtEnd := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			k := newReadBed(t)
			b, values := pipelineBed{k.Store, t}, jobNames(20)
			check(b.CreateTopic(t.Context(), "out", oncelog.TopicConfig{}))
			for _, value := range values {
				mustAppend(t, b.Store, partition(0), value)
			}
			k.offload()
			k.bucket.SetFaults(func(membucket.Request) membucket.Fault { return membucket.Fault{Err: membucket.ErrInjected} })
			stop := b.start(oncelog.PipelineOptions{StopAtEnd: stopsAtEnd}, copyRecord)
			time.Sleep(20 * time.Second)
			b.wantOutput()
			k.bucket.SetFaults(nil)
			time.Sleep(20 * time.Second)
			wantIs(t, stop(), nil)
			b.wantOutput(values...)
		})
	}
}

// A write to the output fails. After Reopen, the next call on the same store continues.
func TestRunPipeline_FailedPartition(t *testing.T) {
	var isBroken atomic.Bool
	files := faultfs.New(oncelog.NewMemFS(), faultfs.Plan{Hook: func(op faultfs.Op) error {
		if isBroken.Load() && op.Kind == faultfs.Write && strings.Contains(op.Name, "out-0") {
			return errors.New("input/output error")
		}
		return nil
	}})
	values := jobNames(20)
	withPipelineBed(t, oncelog.Options{FS: files, Direct: true}, 1, values, func(t *testing.T, b pipelineBed) {
		err := b.runToEnd(oncelog.PipelineOptions{}, func(ctx context.Context, r *oncelog.Record, out *oncelog.Output) error {
			isBroken.Store(r.Offset >= 10)
			return copyRecord(ctx, r, out)
		})
		wantMentions(t, err, "input/output error")
		isBroken.Store(false)
		check(b.Reopen(t.Context(), oncelog.TopicPartition{Topic: "out"}))
		check(b.runToEnd(oncelog.PipelineOptions{}, copyRecord))
		b.wantOutput(values...)
	})
}

// While a flush hangs, a worker goes on for a few transactions only, and none of them is visible.
func TestRunPipeline_OverlapIsBounded(t *testing.T) {
	var hangs atomic.Bool
	resume := make(chan struct{})
	files := faultfs.New(oncelog.NewMemFS(), faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind == faultfs.Sync && hangs.Load() {
			<-resume
		}
		return nil
	}})
	values := jobNames(20)
	withPipelineBed(t, oncelog.Options{FS: files}, 1, values[:1], func(t *testing.T, b pipelineBed) {
		resume = make(chan struct{})
		check(b.runToEnd(oncelog.PipelineOptions{}, copyRecord)) // It creates the files.
		mustAppend(t, b.Store, partition(0), values[1:]...)
		var calls atomic.Int32
		stop := b.start(oncelog.PipelineOptions{}, func(ctx context.Context, r *oncelog.Record, out *oncelog.Output) error {
			hangs.Store(true)
			calls.Add(1)
			time.Sleep(10 * time.Millisecond)
			return copyRecord(ctx, r, out)
		})
		time.Sleep(time.Second)
		if n := calls.Load(); n != 5 {
			t.Errorf("the worker has handled %d transactions, want four in flight and one that waits", n)
		}
		b.wantOutput(values[:1]...)
		close(resume)
		time.Sleep(time.Second)
		wantIs(t, stop(), nil)
		b.wantOutput(values...)
	})
}

// The clock of the bubble stands still, so transactions become as large as they can.
func TestRunPipeline_MemoryIsBounded(t *testing.T) {
	const records, recordBytes = 2000, 32 << 10
	synctest.Test(t, func(t *testing.T) {
		b := pipelineBed{must(oncelog.Open(t.TempDir(), oncelog.Options{Direct: true, Durability: oncelog.DurabilityOS})), t}
		defer func() { check(b.Close(t.Context())) }()
		check(b.CreateTopic(t.Context(), "t", oncelog.TopicConfig{}))
		check(b.CreateTopic(t.Context(), "out", oncelog.TopicConfig{}))
		value := strings.Repeat("v", recordBytes)
		for range records {
			mustAppend(t, b.Store, partition(0), value)
		}
		heap := func() uint64 {
			var m runtime.MemStats
			runtime.GC()
			runtime.ReadMemStats(&m)
			return m.HeapAlloc
		}
		before := heap()
		var heaps []uint64
		check(b.runToEnd(oncelog.PipelineOptions{}, func(ctx context.Context, r *oncelog.Record, out *oncelog.Output) error {
			if r.Offset%500 == 499 {
				heaps = append(heaps, heap())
			}
			return copyRecord(ctx, r, out)
		}))
		if most := before + records*recordBytes/8; slices.Max(heaps) > most {
			t.Errorf("the heap had %d bytes during the backlog, want at most %d", heaps, most)
		}
	})
}

func TestRunPipeline_NoAllocationForRecords(t *testing.T) {
	const records = 20_000
	withPipelineBed(t, oncelog.Options{Durability: oncelog.DurabilityOS}, 1, jobNames(records), func(t *testing.T, b pipelineBed) {
		var first, last runtime.MemStats
		check(b.runToEnd(oncelog.PipelineOptions{}, func(ctx context.Context, r *oncelog.Record, out *oncelog.Output) error {
			switch r.Offset {
			case records / 2:
				runtime.ReadMemStats(&first)
			case records - 1:
				runtime.ReadMemStats(&last)
			}
			return copyRecord(ctx, r, out)
		}))
		if n := last.Mallocs - first.Mallocs; n > records/2/20 {
			t.Errorf("%d records have caused %d allocations", records/2, n)
		}
	})
}

func TestReadTopic_WaitsForOlderTransactions(t *testing.T) {
	mem, log := oncelog.NewMemFS(), &poolBed{t: t}
	defer log.wantLogged("transactional_id=older")
	withPipelineBed(t, oncelog.Options{FS: mem, Logger: slog.New(slog.NewTextHandler(log, nil))}, 1, []string{"first"}, func(t *testing.T, b pipelineBed) {
		var got []string
		each := func(r *oncelog.Record) error {
			got = append(got, string(r.Value))
			return nil
		}
		older := leaveOngoing(t, b.Store, "older", "t", "aborted")
		mustAppend(t, b.Store, partition(0), "behind")

		limited, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		wantIs(t, b.ReadTopic(limited, "t", each), context.DeadlineExceeded)
		wantIs(t, b.ReadTopic(t.Context(), "none", each), oncelog.ErrUnknownPartition)
		view := must(oncelog.Open("data", oncelog.Options{FS: mem, ReadOnly: true}))
		wantIs(t, view.ReadTopic(t.Context(), "t", each), oncelog.ErrReadOnly)
		check(view.Close(t.Context()))

		var reading sync.WaitGroup
		reading.Go(func() { check(b.ReadTopic(t.Context(), "t", each)) })
		synctest.Wait()
		leaveOngoing(t, b.Store, "newer", "t", "ongoing")
		check(older.Abort(t.Context()))
		began := time.Now()
		reading.Wait()
		if !slices.Equal(got, []string{"first", "behind"}) || time.Since(began) > time.Second {
			t.Errorf("got %q after %v", got, time.Since(began))
		}
	})
}

func TestTxn_EveryErrorNamesTimeout(t *testing.T) {
	withPipelineBed(t, oncelog.Options{}, 1, nil, func(t *testing.T, b pipelineBed) {
		ctx := t.Context()
		for _, timesOut := range []bool{true, false} {
			o := oncelog.ProducerOptions{TransactionalID: "loop", TransactionTimeout: 5 * time.Second}
			p := newProducer(t, b.Store, o)
			tx := must(p.Begin(ctx))
			must(tx.Send(ctx, "out", fullBatch))
			if timesOut {
				time.Sleep(time.Minute)
			} else {
				newProducer(t, b.Store, o)
			}
			_, wait := must(tx.Send(ctx, "out", message("", "late"))).Wait(ctx)
			errs := []error{wait, p.Flush(ctx), tx.SendOffsets(ctx, "g", oncelog.OffsetOf(partition(0), 0)), tx.Commit(ctx)}
			_, begin := p.Begin(ctx)
			for i, err := range append(errs, begin) {
				if err == nil || strings.Contains(err.Error(), "timeout of 5s") != timesOut {
					t.Errorf("after a timeout (%t), call %d returns %v", timesOut, i, err)
				}
			}
		}
	})
}
