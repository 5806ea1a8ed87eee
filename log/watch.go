package log

import (
	"sync/atomic"

	"github.com/oncelog/oncelog/log/internal/frontier"
)

// Watch reports the next change of a frontier by sending a number to a channel. A reader of many
// logs gives each log its own number, and reads only the logs whose numbers arrive. The zero
// value is ready to use. A Watch can be started again after its number was received, and
// allocates nothing in steady state.
type Watch struct {
	log    atomic.Pointer[Log]
	waiter frontier.Waiter
}

// Start sends id to changed once: when a frontier of l differs from seen, or when l is closed,
// fails or is truncated. That can happen before Start returns. A log that failed before Start
// sends nothing for that. The channel must have capacity
// for all watches that use it, because a number that does not fit is lost.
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
