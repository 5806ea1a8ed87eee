package stress

import (
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
)

// watch finds operations that do not return.
type watch struct {
	limit time.Duration
	begun time.Time

	mu         sync.Mutex
	activities []*activity
}

// activity is what one goroutine does.
type activity struct {
	watch *watch
	name  string
	since atomic.Int64          // start of the current operation, in ns since begun; 0: none
	last  atomic.Pointer[error] // result of the last operation
}

func newWatch(limit time.Duration) *watch { return &watch{limit: limit, begun: time.Now()} }

func (w *watch) join(name string) *activity {
	a := &activity{watch: w, name: name}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.activities = append(w.activities, a)
	return a
}

func (w *watch) leave(a *activity) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for i, other := range w.activities {
		if other == a {
			w.activities = append(w.activities[:i], w.activities[i+1:]...)
			return
		}
	}
}

func (a *activity) begin() { a.since.Store(int64(time.Since(a.watch.begun)) + 1) }

func (a *activity) end(err error) {
	a.last.Store(&err)
	a.since.Store(0)
}

func (a *activity) String() string {
	if last := a.last.Load(); last != nil {
		return fmt.Sprintf("%s (last result: %v)", a.name, *last)
	}
	return a.name
}

// stalled returns an error with a dump of all goroutines if an operation takes longer than the
// limit.
func (w *watch) stalled() error {
	now := int64(time.Since(w.begun))
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, a := range w.activities {
		if since := a.since.Load(); since != 0 && now-since > int64(w.limit) {
			return fmt.Errorf("%s makes no progress for %v\nrunning: %v\n\n%s", a.name, time.Duration(now-since).Round(time.Millisecond), w.activities, goroutines())
		}
	}
	return nil
}

func goroutines() []byte {
	for size := 1 << 20; ; size *= 2 {
		b := make([]byte, size)
		if n := runtime.Stack(b, true); n < size {
			return b[:n]
		}
	}
}
