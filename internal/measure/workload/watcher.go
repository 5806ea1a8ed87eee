package workload

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/oncelog/oncelog/internal/measure/timeline"
)

// ErrStalled reports that the target has made no progress for Options.Timeout.
var ErrStalled = errors.New("there was no progress")

// watcher waits for the steps of a workload, and meanwhile collects the figures of its phases and seconds.
type watcher struct {
	*load
	result *Result // nil before the measurement
	phase  *Phase

	start, phaseStart, secondStart  time.Duration
	phaseProcessor, secondProcessor time.Duration // the processor time of the process at those starts
}

// begin drops what was counted so far, and begins the measurement at a time.
func (w *watcher) begin(r *Result, start time.Duration) {
	w.phase = new(Phase)
	w.collect()
	w.result = r
	w.start = start
	w.beginSecond(start)
}

func (w *watcher) collect() {
	w.acked.collect(&w.phase.Acked)
	w.received.collect(&w.phase.Received)
	w.pauses.collect(&w.phase.Pauses)
}

// enter ends the present phase at a time, and begins another.
func (w *watcher) enter(next *Phase, now time.Duration) {
	w.collect()
	p, processor := w.phase, timeline.ProcessorTime()
	p.Length = now - w.phaseStart
	p.Processor = processor - w.phaseProcessor
	p.Acked.Length = max(p.Acked.last, now) - w.phaseStart
	p.Received.Length = max(p.Received.last, now) - w.phaseStart
	w.phase = next
	w.phaseStart = now
	w.phaseProcessor = processor
}

// finish ends the measurement.
func (w *watcher) finish() {
	end := min(w.now(), w.schedule.Load().end)
	w.enter(new(Phase), end)
	w.chooseOrigin(max(end, w.result.Test.Acked.lastSent))
	w.result.Sent = w.sent.Load()
	w.result.Repeats = w.repeats.Load()
}

// chooseOrigin decides whether the producers have kept their rate up to a time.
func (w *watcher) chooseOrigin(now time.Duration) {
	r := w.result
	records := r.Filling.Acked.Records + r.Drain.Acked.Records + r.Test.Acked.Records + w.sent.Load() - w.acked.records.Load()
	r.Origin = FromDue
	if w.Rate == 0 || float64(records+1) < 0.95*w.Rate*(now-w.start).Seconds() {
		r.Origin = FromSend
	}
}

func (w *watcher) beginSecond(now time.Duration) {
	w.acked.second.reset()
	w.received.second.reset()
	w.secondStart = now
	w.secondProcessor = timeline.ProcessorTime()
}

// sample notes the backlog, and ends a second that is over.
func (w *watcher) sample(now time.Duration) {
	backlog := max(w.backlog(), 0)
	w.phase.BacklogMax = max(w.phase.BacklogMax, backlog)
	number, took := len(w.result.Seconds)+1, now-w.secondStart
	if now < w.start+time.Duration(number)*time.Second || took < time.Second/2 { // The process may have been stopped.
		return
	}
	w.collect()
	s := Second{Acked: w.acked.second.seconds(number, took), Received: w.received.second.seconds(number, took)}
	for origin := range s.Acked {
		s.Acked[origin].Backlog = backlog
		s.Acked[origin].Cores = float64(timeline.ProcessorTime()-w.secondProcessor) / float64(took)
	}
	w.result.Seconds = append(w.result.Seconds, s)
	w.beginSecond(now)
	w.chooseOrigin(now)
	if w.o.EachSecond != nil {
		w.o.EachSecond(w.Spec, w.result)
	}
}

// awaitTime waits until a time.
func (w *watcher) awaitTime(ctx context.Context, until time.Duration) error {
	return w.await(ctx, "the next record", func() int64 { return int64(until - w.now()) })
}

// await waits until remaining returns at most 0. It returns ErrStalled if that number stops falling, or if no record
// is acknowledged or received although some are outstanding.
func (w *watcher) await(ctx context.Context, what string, remaining func() int64) error {
	patience := w.o.Timeout + overtimeMax + w.quietTime()
	goal := watchdog{least: math.MaxInt64}
	records := watchdog{least: math.MaxInt64}
	for ticks := time.Tick(5 * time.Millisecond); ctx.Err() == nil; <-ticks {
		now, left := w.now(), remaining()
		if w.result != nil {
			w.sample(now)
		}
		if left <= 0 {
			return nil
		}
		isStuck := records.idle(-w.acked.records.Load()-w.received.records.Load(), now) > patience && w.outstanding() > 0
		if goal.idle(left, now) > patience || isStuck {
			return fmt.Errorf("%w for %v (--timeout) while waiting for %s", ErrStalled, w.o.Timeout, what)
		}
	}
	return context.Cause(ctx)
}

// watchdog watches a number that should fall.
type watchdog struct {
	least int64
	since time.Duration
}

// idle returns how long the number has not been lower than ever.
func (d *watchdog) idle(number int64, now time.Duration) time.Duration {
	if number < d.least {
		d.least = number
		d.since = now
	}
	return now - d.since
}
