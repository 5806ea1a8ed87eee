package log

import (
	"cmp"
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/log/internal/frontier"
)

// condition says what ends a sleep in Log.until. In addition, every sleep ends when the log is closed, is
// truncated or fails, and that of a writer also when the journal runs out of space.
type condition struct {
	// waitsFor is what the stall detector reports. It is WaitsForNothing unless the caller is a writer.
	waitsFor storage.WaitsFor
	// The caller is woken when frontier has reached offset, unless offset is 0.
	frontier Frontier
	offset   int64
	// The caller is woken by these signals.
	signals signals
	// noSpace is set if the caller waits for background jobs. It is the attempt's error for a disk that is too
	// full for them.
	noSpace error
}

// signals has those of one wait. Unused ones are nil.
type signals [2]*wait.Signal

// sleeper is the reusable state of one call of until. Both parts have the same channel.
type sleeper struct {
	entry frontier.Waiter
	loop  wait.Waiter
}

// newSleeper fills Log.sleepers. Each log has its own pool, because tests with package synctest cannot use
// channels from outside their bubble.
func newSleeper() any {
	ready := make(chan struct{}, 1)
	return &sleeper{frontier.Waiter{Ready: ready}, wait.Waiter{Ready: ready}}
}

// until is the one place where an append or a reader sleeps. It subscribes to c, and then repeats attempt for as
// long as that returns wait.ErrBlocked. It returns the first other result, or the error of ctx, and allocates
// nothing in steady state.
func (l *Log) until(ctx context.Context, c *condition, attempt func() error) error {
	if once := attempt; c.noSpace != nil && l.o.Workers.isManual() {
		attempt = func() error { return l.runJobsUntil(ctx, once, c.noSpace) }
	}
	s := l.sleepers.Get().(*sleeper)
	s.entry.Kind, s.entry.Offset, s.entry.WaitsFor = frontier.Kind(c.frontier), cmp.Or(c.offset, frontier.NoOffset), c.waitsFor
	l.front.Add(&s.entry)
	err := s.loop.Until(ctx, attempt, c.signals[:]...)
	l.front.Remove(&s.entry)
	l.sleepers.Put(s)
	return err
}

// Limits of runJobsUntil.
const (
	// idleRoundsMax is how often it runs the jobs at once although the journal writes nothing. After a shortage
	// of space, the journal must be freed, then take what is in memory, and then that must be written back.
	idleRoundsMax = 3
	// It then pauses before each round, because another caller may be in the middle of the flush or the job.
	idlePause     = time.Millisecond
	idlePausesMax = 10_000
)

// runJobsUntil takes the place of a sleep in a store without goroutines: the caller runs the jobs that it would
// wait for. If they make no progress, it returns noSpace: at once if the attempt confirms that the disk is full, and
// otherwise after about ten seconds.
//
// It keeps trying for that long because another caller may be in the middle of the work.
func (l *Log) runJobsUntil(ctx context.Context, attempt func() error, noSpace error) error {
	for idle := 0; ; {
		switch err := attempt(); {
		case err != wait.ErrBlocked && err != noSpace:
			return err
		case idle < idleRoundsMax:
		case err == noSpace || idle == idleRoundsMax+idlePausesMax:
			return noSpace
		case wait.Sleep(ctx, idlePause) != nil:
			return ctx.Err()
		}
		before := l.journalRuns()
		if l.o.host.Backing.Help(); l.journalRuns() == before {
			idle++
		} else {
			idle = 0
		}
	}
}

// stalledOn returns what the longest waiting operation waits for, and since when. now is the
// time since any fixed moment, and must be above 0. The caller calls it regularly. A wait is
// measured from the first call that saw it, so that waiting operations need not read the clock.
func (l *Log) stalledOn(now time.Duration) (on storage.WaitsFor, since time.Duration) {
	on, since = l.front.LongestWait(now)
	if j := l.journal(); on == storage.WaitsForFlush && j != nil && j.LacksRoom() {
		on = storage.WaitsForRoom
	}
	return on, since
}

// finish runs an operation that waits for the disk. If ctx ends first, the operation
// continues in the background and finish returns ErrOutcomeUnknown.
func (l *Log) finish(ctx context.Context, do func() error) error {
	done, err := l.run(ctx, do)
	if !done {
		return fmt.Errorf("%w: the operation continues in the background: %w", ErrOutcomeUnknown, err)
	}
	return err
}

// run is wait.Run. If the workers are run manually, do runs on this goroutine, so that a
// simulation is deterministic.
func (l *Log) run(ctx context.Context, do func() error) (done bool, err error) {
	if l.o.Workers.isManual() {
		return true, do()
	}
	return wait.Run(ctx, do)
}

// finished does the same as finish for an operation with a result. It returns the zero value if
// the operation continues in the background.
func finished[T any](ctx context.Context, l *Log, do func() (T, error)) (T, error) {
	result := new(T) // written by the operation, which may still run after finished returned
	var none T
	done, err := l.run(ctx, func() (err error) {
		*result, err = do()
		return err
	})
	if !done {
		return none, fmt.Errorf("%w: the operation continues in the background: %w", ErrOutcomeUnknown, err)
	}
	return *result, err
}

// Watch reports the next change of a frontier by sending a number to a channel. A reader of many
// logs gives each log its own number, and reads only the logs whose numbers arrive. The zero
// value is ready to use. A Watch can be started again after its number was received, and
// allocates nothing in steady state.
type Watch struct {
	log    atomic.Pointer[Log]
	waiter frontier.Waiter
}

// Start sends id to the channel changed once: when the frontier f of l differs from seen, or when l is closed, fails
// or is truncated. That can happen before Start returns. If the log has already failed when Start is called, that
// failure is not reported. The channel must have capacity for all watches that use it, because a number that does not
// fit is lost.
func (w *Watch) Start(l *Log, f Frontier, seen int64, changed chan<- int, id int) {
	w.Stop()
	w.waiter = frontier.Waiter{Kind: frontier.Kind(f), Offset: seen + 1, Changed: changed, ID: id}
	w.log.Store(l)
	l.front.Add(&w.waiter)
	if (l.Frontiers().Of(f) != seen || l.life.is(stageClosed)) && l.front.Remove(&w.waiter) {
		w.waiter.Notify()
	}
}

// Stop ends the watch. Its number is not sent after Stop returns.
func (w *Watch) Stop() {
	if l := w.log.Swap(nil); l != nil {
		l.front.Remove(&w.waiter)
	}
}
