package cleaner

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/internal/basics/bandwidth"
	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/basics/work"
	"github.com/oncelog/oncelog/internal/partition/segment"
)

const (
	// stepBytes is how much is read and written between two looks at context, clock and progress.
	stepBytes = 1 << 20
	// busyStepBytes is the same while appends are flushed. A flush may have to wait for the processor
	// until the step ends.
	busyStepBytes = 256 << 10
	// busyPieceBytes is the size of a write while appends are flushed.
	busyPieceBytes = 32 << 10
	// borrowedPause is the time between two looks at whether another process has ended its copy.
	borrowedPause = 100 * time.Millisecond
)

// pace counts the bytes of a run, reports its progress, and slows it down.
type pace struct {
	ctx       context.Context
	limit     int64              // Options.BytesPerSecond; negative: no pauses
	bandwidth *bandwidth.Limiter // of all runs together; nil unless limit is positive
	appends   work.Pace          // set by begin
	lead      *lead              // nil: the run yields to appends whatever the backlog
	progress  func(done, total int64)

	done, total int64 // bytes read
	pending     int64 // bytes read and written in this step
	began       time.Time

	// These keep a run within its time; see hurry.go.
	deadline    *atomic.Pointer[time.Time] // Cleaner.deadline; nil if that does not apply
	moved, goal int64                      // bytes read and written: so far, and when the work in progress stays done
	measured    time.Time                  // when the first of them was, as if nothing else had taken time
}

// begin begins the first step of the work on a log.
func (p *pace) begin(l Log) {
	p.began = time.Now()
	p.measured, p.moved, p.goal = p.began, 0, 0
	p.appends = work.NewPace(l.Flushes)
}

func (p *pace) read(n int) error {
	p.done += int64(n)
	p.lead.add(int64(n))
	return p.wrote(n)
}

func (p *pace) wrote(n int) error {
	p.moved += int64(n)
	most := int64(stepBytes)
	if p.appends.ExpectsFlushes(p.began) {
		most = busyStepBytes
	}
	if p.pending += int64(n); p.pending < most && (p.limit <= 0 || p.pending < p.limit/10) {
		return nil
	}
	return p.step()
}

// step ends a step, and returns an error if the run must end.
func (p *pace) step() error {
	if p.progress != nil {
		p.total = max(p.total, p.done)
		p.progress(p.done, p.total)
	}
	if err := p.sleep(p.pause(time.Now())); err != nil {
		return err
	}
	return p.checkTime()
}

// sleep waits before the next step, and returns an error if the run must end.
func (p *pace) sleep(pause time.Duration) error {
	if pause > 0 {
		_ = wait.Sleep(p.ctx, pause) // The cause is returned below.
	}
	p.pending, p.began = 0, time.Now()
	return context.Cause(p.ctx)
}

func (p *pace) isUnpaced() bool { return p.limit < 0 || (p.limit == 0 && p.lead.isLost()) }

// pause returns how long to wait after the step that ends now.
func (p *pace) pause(now time.Time) time.Duration {
	switch {
	case p.isUnpaced():
		return 0
	case p.limit > 0:
		return p.bandwidth.Reserve(int(p.pending), now.Sub(p.began))
	}
	return p.appends.Pause(p.began, now)
}

// piece is called after each write to the device, and returns the size of the next one. A flush of
// appends waits for all that the device got before it. So while there are flushes, the pieces are
// small and each ends a step.
func (p *pace) piece() (int, error) {
	if p.isUnpaced() || !p.appends.IsBusy(time.Now()) {
		return segment.PieceBytesMax, nil
	}
	return busyPieceBytes, p.step()
}

// leadFactor is how many times as fast as its logs grow the cleaner must read, or it stops yielding to appends. It reads the
// dirty part twice, so the next look then finds about half as much.
const leadFactor = 4

// lead compares what the runs of a look have read with what all compacted logs have grown by meanwhile. It is safe for
// concurrent use.
type lead struct {
	targets []Target
	before  int64 // the result of appended at the look
	read    atomic.Int64
	lost    atomic.Bool
}

func newLead(targets []Target) *lead {
	l := &lead{targets: targets}
	l.before = l.appended()
	return l
}

func (l *lead) appended() (bytes int64) {
	for i := range l.targets {
		bytes += l.targets[i].Log.AppendedBytes()
	}
	return bytes
}

// add counts bytes that were read. It visits the logs only once for each stepBytes, and does nothing for nil.
func (l *lead) add(n int64) {
	if l == nil {
		return
	}
	if read := l.read.Add(n); read%stepBytes < n {
		l.lost.Store((l.appended()-l.before)*leadFactor > read)
	}
}

// isLost reports whether the cleaner is too slow. It is false for nil.
func (l *lead) isLost() bool { return l != nil && l.lost.Load() }
