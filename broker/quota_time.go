package broker

import (
	"runtime"
	"sync/atomic"
	"time"
)

// stopwatch measures request time, which is the processor time of decoding and handling a request. So no wait
// counts, whether it is for a flush, another node, the bucket, memory or a lock, and no handler has to report one.
//
// The system measures the processor time of threads, so the goroutine stays on its thread meanwhile. Only requests
// under a request_percentage pay for that.
//
// Subtracting each wait from the elapsed time would fail at the first one that is forgotten. Work that a handler leaves
// to other goroutines is free. On systems other than Linux, macOS, FreeBSD and Windows, the elapsed time counts.
type stopwatch struct {
	began   time.Time
	pinned  bool
	spent   time.Duration // by the thread, before began
	typical *typicalTime
}

// pinnedMax limits the threads that requests keep while they wait. Further requests get the typical time of their API.
const pinnedMax = 128

// pinnedThreads is counted for the process, whose threads all brokers share.
var pinnedThreads atomic.Int32

// typicalTime is the moving average of the request times of an API, in ns. Concurrent updates may overwrite each
// other.
type typicalTime struct{ atomic.Int64 }

// start begins a measurement. The same goroutine must call stop.
func (s *stopwatch) start(typical *typicalTime) {
	s.began, s.typical = time.Now(), typical
	if s.pinned = pinnedThreads.Add(1) <= pinnedMax; !s.pinned {
		pinnedThreads.Add(-1)
		return
	}
	runtime.LockOSThread()
	s.spent = threadTime()
}

// stop returns the request time. It is at least a microsecond, because some systems count in large steps.
func (s *stopwatch) stop() time.Duration {
	typical := time.Duration(s.typical.Load())
	if !s.pinned {
		return max(min(typical, time.Since(s.began)), time.Microsecond)
	}
	spent := threadTime() - s.spent
	runtime.UnlockOSThread()
	pinnedThreads.Add(-1)
	s.typical.Store(int64(typical + (spent-typical)/8))
	return max(spent, time.Microsecond)
}
