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

// pause returns how long to wait after the step that ends now.
func (p *pace) pause(now time.Time) time.Duration {
	switch {
	case p.limit < 0:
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
	if p.limit < 0 || !p.appends.IsBusy(time.Now()) {
		return segment.PieceBytesMax, nil
	}
	return busyPieceBytes, p.step()
}
