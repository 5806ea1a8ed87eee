package log

import (
	"maps"
	"slices"
	"sync/atomic"
)

// memoryWork is the part of Workers for write buffers. They write them to the segments in large
// pieces while appends continue. When no memory is left, they release that of idle logs.
type memoryWork struct {
	writes       []*Log // logs with a piece to write back
	holders      map[*Log]struct{}
	pressure     bool          // release as much memory as possible
	untilReclaim int           // calls of unbuffered before the next one asks for memory
	ready        chan struct{} // there is something to do
	waiting      atomic.Int32  // appends that wait for memory
}

func newMemoryWork() *memoryWork {
	return &memoryWork{holders: map[*Log]struct{}{}, ready: make(chan struct{}, 1)}
}

// writeDue schedules writing back the write buffer of a log.
func (w *Workers) writeDue(l *Log) {
	w.mu.Lock()
	w.memory.writes = append(w.memory.writes, l)
	w.mu.Unlock()
	signal(w.memory.ready)
}

// buffered records that a log has memory.
func (w *Workers) buffered(l *Log) {
	w.mu.Lock()
	w.memory.holders[l] = struct{}{}
	w.mu.Unlock()
}

// released records that a log has no memory any more.
func (w *Workers) released(l *Log) {
	w.mu.Lock()
	delete(w.memory.holders, l)
	w.mu.Unlock()
}

// pressed requests the release of as much memory as possible.
func (w *Workers) pressed() {
	w.mu.Lock()
	w.memory.pressure = true
	w.mu.Unlock()
	signal(w.memory.ready)
}

// unbufferedPerHolder is how many appends at DurabilityOS may go to their segment, for each log that
// has memory, before all of these must release it. Releasing costs each of them a write, and
// gains nothing while they are busy.
const unbufferedPerHolder = 16

// unbuffered records that an append found no memory, and went to its segment.
func (w *Workers) unbuffered() {
	w.mu.Lock()
	due := w.memory.untilReclaim == 0
	if due {
		w.memory.untilReclaim = unbufferedPerHolder * len(w.memory.holders)
	} else {
		w.memory.untilReclaim--
	}
	w.mu.Unlock()
	if due {
		w.pressed()
	}
}

// releasable asks for memory again if appends wait for it, since a log may be able to
// release more now. w may be nil.
func (w *Workers) releasable() {
	if w != nil && w.memory.waiting.Load() > 0 {
		w.pressed()
	}
}

// writeLoop ends when stop is closed.
func (w *Workers) writeLoop() {
	for {
		select {
		case <-w.memory.ready:
		case <-w.stop:
			return
		}
		for w.writeMemory() {
		}
	}
}

// writeMemory does the pending work and reports whether there was any. If it fails for a log,
// that log has failed and reported it.
func (w *Workers) writeMemory() bool {
	w.mu.Lock()
	writes, pressure := w.memory.writes, w.memory.pressure
	w.memory.writes, w.memory.pressure = nil, false
	var holders []*Log
	if pressure {
		holders = slices.SortedFunc(maps.Keys(w.memory.holders), func(a, b *Log) int { return a.o.Partition.Compare(b.o.Partition) })
	}
	w.mu.Unlock()
	for _, l := range writes {
		_ = l.writeBack(false)
		l.closeIdle()
	}
	for _, l := range holders {
		_ = l.releaseBuffer()
		l.closeIdle()
		if l.unsealed.Load() > 0 { // they have memory until they are sealed, and sealing may have failed
			w.submit(l)
		}
	}
	return len(writes) > 0
}

// closeIdle syncs and closes written files if too many are open.
func (l *Log) closeIdle() {
	if l.o.Files != nil {
		l.o.Files.SyncAndClose(nil)
	}
}
