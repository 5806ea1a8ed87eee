package work

import "time"

const (
	// pauseFactor is how many times as long as it has worked a task pauses while appends are flushed.
	pauseFactor = 3
	// pauseMax limits one such pause, since a step may have waited for something else.
	pauseMax = 100 * time.Millisecond
	// busyFor is how long after a flush more are expected.
	busyFor = 100 * time.Millisecond
)

// Pace makes background I/O yield to appends. Their flush waits for everything that the disk has received before it.
// While there are flushes, background work therefore takes small steps, and pauses for three times as long as each step
// took. The cleaner, the freeing of segments and checkpoints share this pace. I/O priorities would need no pauses, but
// many disks and schedulers ignore them. The benchmarks in internal/test/stalls measure the effect.
//
// A Pace is not safe for concurrent use.
type Pace struct {
	flushes   func() int64
	flushed   int64
	busyUntil time.Time
}

// NewPace returns the pace of work that begins now. The result of flushes must change whenever appends are flushed.
func NewPace(flushes func() int64) Pace { return Pace{flushes: flushes, flushed: flushes()} }

// IsBusy reports whether appends were flushed lately.
func (p *Pace) IsBusy(now time.Time) bool {
	if flushed := p.flushes(); flushed != p.flushed {
		p.flushed = flushed
		p.busyUntil = now.Add(busyFor)
	}
	return p.ExpectsFlushes(now)
}

// ExpectsFlushes is IsBusy without a look for new flushes.
func (p *Pace) ExpectsFlushes(now time.Time) bool { return now.Before(p.busyUntil) }

// Pause returns how long to wait after a step that ends now.
func (p *Pace) Pause(began, now time.Time) time.Duration {
	if !p.IsBusy(now) {
		return 0
	}
	return min(pauseFactor*now.Sub(began), pauseMax)
}
