package pipelinesim

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/test/totals"
	"github.com/oncelog/oncelog/txn"
)

// event is what strikes a running pipeline.
type event string

const (
	crash        event = "crashes"
	crashAtEnd   event = "crashes after StopAtEnd"
	failedSync   event = "failed syncs"
	fullDisk     event = "full disks"
	secondCall   event = "second calls"
	handlerError event = "handler errors"
	stop         event = "stops"
	newPartition event = "new partitions"
)

var events = []event{crash, crash, crash, crashAtEnd, failedSync, fullDisk, secondCall, secondCall, handlerError, stop, newPartition}

var errHandler = errors.New("the handler fails on purpose")

// round is a call of RunPipeline with its event.
type round struct {
	*life
	event event
	// The event strikes when one of these reaches 0.
	operationsLeft, recordsLeft atomic.Int64
	strike                      func()
	hasStruck                   atomic.Bool
	hasFenced                   atomic.Bool // a call has reached its Load
	failsHandler                atomic.Bool // the next call of the handler fails
}

// step counts a file operation or a record.
func (r *round) step(left *atomic.Int64) {
	if left.Add(-1) == 0 {
		r.strikeOnce()
	}
}

// strikeOnce lets the event strike, unless it has already.
func (r *round) strikeOnce() {
	if !r.hasStruck.Swap(true) {
		r.tracef("one of the %s strikes", r.event)
		r.count(string(r.event), 1)
		r.strike()
	}
}

// playRound runs a pipeline until it is idle. After a crash or a failed sync, it leaves the pipeline as it is.
func (l *life) playRound(e event) {
	l.must(l.feed(3, 30))
	if l.rng.IntN(4) == 0 {
		_, err := l.store.Compact(l.ctx, oncelog.TopicPartition{Topic: totals.StateTopic, Index: l.rng.Int32N(2)}, oncelog.CompactOptions{Active: true})
		l.must(err)
	}
	r := &round{life: l, event: e}
	ctx, cancel := context.WithCancel(l.ctx)
	context.AfterFunc(l.ctx, cancel) // A crash must not stop the pipeline before the clone is taken.
	first, second := l.pipelineOptions(), l.pipelineOptions()
	first.StopAtEnd = first.StopAtEnd || e == crashAtEnd

	// The slow parts of an event begin in advance, because a goroutine must not join a WaitGroup during its Wait.
	var busy sync.WaitGroup
	struck := make(chan struct{})
	spawn := func(f func()) {
		busy.Add(1)
		l.goroutines.Go(func() { defer busy.Done(); f() })
	}
	whenStruck := func(f func()) {
		r.strike = func() { close(struck) }
		spawn(func() {
			select {
			case <-struck:
				f()
			case <-ctx.Done():
			}
		})
	}
	mem := l.mem
	switch e {
	case crash:
		r.strike = l.die
	case failedSync:
		r.strike = l.failSync
	case handlerError:
		r.strike = func() { r.failsHandler.Store(true) }
	case stop:
		r.strike = cancel
	case fullDisk:
		whenStruck(func() {
			mem.SetCapacity(mem.Used())
			time.Sleep(rand.N(time.Second))
			mem.SetCapacity(0)
		})
	case secondCall:
		whenStruck(func() { r.judge(second, r.call(ctx, second)) })
	case newPartition:
		whenStruck(r.addPartition)
	}
	switch {
	case e == crashAtEnd:
	case e == crash && l.workload.beside != nil && l.rng.IntN(2) == 0: // See aimAtTable.
		r.recordsLeft.Store(60)
	case l.rng.IntN(2) == 0:
		r.operationsLeft.Store(1 + l.rng.Int64N(pick[int64](l.history, 10, 40, 150)))
	default:
		r.recordsLeft.Store(1 + l.rng.Int64N(40))
	}

	l.tracef("a round with %s begins", e)
	l.round.Store(r)
	defer l.round.Store(nil)
	spawn(func() { r.judge(first, r.call(ctx, first)) })
	for _, work := range l.workload.beside {
		spawn(func() {
			if err := r.noteBroken(work(ctx, r)); ctx.Err() == nil {
				r.expect("the work beside the pipeline", err)
			}
		})
	}
	if e != crashAtEnd {
		spawn(func() {
			err := l.feed(4, 10)
			r.expect("the feeder", err)
			if err != nil && e == fullDisk { // Its transaction would hold back the pipeline.
				time.Sleep(spaceTime)
				r.expect("the next feeder", l.feed(0, 0))
			}
		})
	}
	select {
	case <-l.damaged:
	case <-time.After(l.workload.quietTime):
		r.operationsLeft.Store(-1)
		r.recordsLeft.Store(-1)
		synctest.Wait()
	}
	if e == fullDisk {
		time.Sleep(spaceTime)
	}
	if l.isDamaged() {
		if e == failedSync {
			yield(3000)
		}
		return
	}
	cancel()
	busy.Wait()
	if l.rng.IntN(3) == 0 && r.hasFenced.Load() {
		_, err := l.check(l.ctx)
		l.must(err)
	}
}

// spaceTime is the simulated time in which a full disk gets space again, and the store notices that.
const spaceTime = 5 * time.Second

func (l *life) pipelineOptions() oncelog.PipelineOptions {
	return oncelog.PipelineOptions{
		Workers: 1 + l.rng.IntN(totals.PartitionsMax+1), StopAtEnd: l.rng.IntN(3) == 0,
		Compression: pick(l.history, batch.CodecNone, batch.CodecNone, batch.CodecNone, batch.CodecSnappy, batch.CodecLZ4),
	}
}

func (r *round) addPartition() {
	for _, name := range r.workload.inputs {
		t, err := r.store.Topic(name)
		if err == nil && len(t.Partitions) < totals.PartitionsMax {
			err = r.store.AddPartitions(r.ctx, name, len(t.Partitions)+1)
		}
		r.expect("AddPartitions", err)
	}
}

// call calls RunPipeline with a handler of its own.
func (r *round) call(ctx context.Context, o oncelog.PipelineOptions) error {
	handler := r.workload.newHandler(&o)
	if flush, tick := o.Flush, o.Tick; flush != nil {
		o.Flush = func(ctx context.Context, worker int, out *oncelog.Output) error {
			return r.disturb(ctx, func() error { return flush(ctx, worker, out) })
		}
		o.Tick = func(ctx context.Context, worker int, caughtUp time.Time, out *oncelog.Output) error {
			r.count("ticks", 1)
			return r.disturb(ctx, func() error { return tick(ctx, worker, caughtUp, out) })
		}
	}
	var ends [totals.PartitionsMax]int64 // for noteOverlap; each belongs to one worker
	o.Group = totals.Group
	o.Topic = totals.InputTopic
	o.Load = func(ctx context.Context) error {
		r.hasFenced.Store(true)
		if err := handler.Load(ctx, r.store); err != nil {
			return err
		}
		_, err := r.check(ctx)
		return r.noteBroken(err)
	}
	fed := r.promises().fed
	r.tracef("a call begins: %d workers, StopAtEnd %t, %v", o.Workers, o.StopAtEnd, o.Compression)
	err := r.store.RunPipeline(ctx, o, func(ctx context.Context, record *oncelog.Record, out *oncelog.Output) error {
		r.noteOverlap(record.Index, &ends[record.Index])
		return r.disturb(ctx, func() error { return handler.Handle(ctx, record, out) })
	})
	if err == nil && o.StopAtEnd {
		if r.event == crashAtEnd {
			r.die()
			r.count(string(crashAtEnd), 1)
		}
		r.promise(func(m *model) { m.done = max(m.done, fed) })
	}
	r.tracef("the call with %d workers returns %v", o.Workers, err)
	return err
}

// disturb calls the handler, Flush or Tick. The event may strike first, and the call may be slow, or fail before or after
// its work.
func (r *round) disturb(ctx context.Context, work func() error) error {
	r.step(&r.recordsLeft)
	if r.isDead.Load() { // A dead process does not reach its commit.
		<-ctx.Done()
	}
	if rand.IntN(16) == 0 {
		time.Sleep(rand.N(8 * time.Millisecond))
	}
	fails := r.failsHandler.Swap(false)
	if fails && rand.IntN(2) == 0 {
		return errHandler
	}
	if err := work(); err != nil || !fails {
		return r.noteBroken(err)
	}
	return errHandler
}

// noteBroken records the violation that err reports, if any, because RunPipeline may return another error first.
func (l *life) noteBroken(err error) error {
	if errors.Is(err, totals.ErrBroken) {
		l.failf("%v", err)
	}
	return err
}

// noteOverlap counts an overlap if the handler runs although the last commit in the output of its partition is not yet
// durable. That output is appended only by commits, because it never fills a batch. last is the log end at the
// handler's last call, or 0.
func (r *round) noteOverlap(partition int32, last *int64) {
	output, err := owner.Inside(r.store).Log(oncelog.TopicPartition{Topic: totals.OutputTopic(partition)})
	if err != nil {
		return
	}
	f := output.Frontiers()
	hasCommitted := *last != 0 && f.LogEnd > *last
	*last = f.LogEnd
	if hasCommitted && f.HighWatermark < f.LogEnd {
		r.count("overlaps", 1)
	}
}

// judge checks that the event explains the result of a call.
func (r *round) judge(o oncelog.PipelineOptions, err error) {
	hasStruck := r.hasStruck.Load()
	switch {
	case hasStruck && r.event == stop && o.StopAtEnd && errors.Is(err, context.Canceled):
	case hasStruck && r.event == handlerError && errors.Is(err, errHandler):
	case hasStruck && r.event == secondCall && errors.Is(err, txn.ErrProducerFenced):
	case hasStruck && r.event == newPartition && errors.Is(err, oncelog.ErrInvalidOptions): // Only one input had it yet.
	case err != nil && !r.isDamaged():
		r.failf("RunPipeline has failed without a reason: %v", err)
	}
}

// expect checks that a fault of the disk explains an error.
func (r *round) expect(who string, err error) {
	isFull := r.event == fullDisk && errors.Is(err, oncelog.ErrNoSpace)
	if err != nil && !isFull && !r.isDamaged() {
		r.failf("%s has failed without a reason: %v", who, err)
	}
}
