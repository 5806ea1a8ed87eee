package log

import (
	"maps"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// memoryWork is the part of Workers for write buffers. They write them to the segments in large
// pieces while appends continue. When no memory is left, they release that of idle logs.
type memoryWork struct {
	shards       []writeShard
	holders      atomic.Int64 // logs that have memory
	untilReclaim atomic.Int64 // calls of unbuffered before the next one asks for memory
	waiting      atomic.Int32 // appends that wait for memory
}

// writeShard is the work of one goroutine. A log always belongs to the same shard, so a write that
// blocks holds up only the logs of that one.
type writeShard struct {
	ready chan struct{} // there is something to do

	mu       sync.Mutex // leaf
	writes   []*Log     // logs with a piece to write back
	spare    []*Log     // the other buffer of writes
	holders  map[*Log]struct{}
	pressure bool // release as much memory as possible
}

// writeShards returns the number of shards. Writing a byte back takes about as long as appending
// it, so half of the processors can keep up with the other half.
func writeShards() int { return min(max(runtime.GOMAXPROCS(0)/2, 2), 16) }

func newMemoryWork(shards int) *memoryWork {
	m := &memoryWork{shards: make([]writeShard, shards)}
	for i := range m.shards {
		m.shards[i].ready, m.shards[i].holders = make(chan struct{}, 1), map[*Log]struct{}{}
	}
	return m
}

// shardOf returns the shard of a log. The partitions of a topic take turns.
func (m *memoryWork) shardOf(l *Log) *writeShard {
	return &m.shards[(uint(l.o.TopicID[15])+uint(l.o.Partition.Index))%uint(len(m.shards))]
}

// writeDue schedules writing back the write buffer of a log.
func (w *Workers) writeDue(l *Log) {
	s := w.memory.shardOf(l)
	s.mu.Lock()
	s.writes = append(s.writes, l)
	s.mu.Unlock()
	signal(s.ready)
}

// buffered records that a log has memory.
func (w *Workers) buffered(l *Log) {
	s := w.memory.shardOf(l)
	s.mu.Lock()
	before := len(s.holders)
	s.holders[l] = struct{}{}
	w.memory.holders.Add(int64(len(s.holders) - before))
	s.mu.Unlock()
}

// released records that a log has no memory any more.
func (w *Workers) released(l *Log) {
	s := w.memory.shardOf(l)
	s.mu.Lock()
	before := len(s.holders)
	delete(s.holders, l)
	w.memory.holders.Add(int64(len(s.holders) - before))
	s.mu.Unlock()
}

// pressed requests the release of as much memory as possible.
func (w *Workers) pressed() {
	for i := range w.memory.shards {
		s := &w.memory.shards[i]
		s.mu.Lock()
		s.pressure = true
		s.mu.Unlock()
		signal(s.ready)
	}
}

// unbufferedPerHolder is how many appends at DurabilityOS may go to their segment, for each log that
// has memory, before all of these must release it. Releasing costs each of them a write, and
// gains nothing while they are busy.
const unbufferedPerHolder = 16

// unbuffered records that an append found no memory, and went to its segment.
func (w *Workers) unbuffered() {
	if m := w.memory; m.untilReclaim.Add(-1) < 0 {
		m.untilReclaim.Store(unbufferedPerHolder * m.holders.Load())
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

// writeLoop ends when stop is closed. While appends wait, it keeps asking for memory, because a write
// may have lacked a file descriptor.
func (w *Workers) writeLoop(s *writeShard) {
	retry := time.NewTimer(retryInterval)
	retry.Stop()
	defer retry.Stop()
	for {
		select {
		case <-s.ready:
		case <-retry.C:
			w.releasable()
		case <-w.stop:
			return
		}
		for w.writeShard(s) {
		}
		if w.memory.waiting.Load() > 0 {
			retry.Reset(retryInterval)
		}
	}
}

// writeMemory does the pending work of all shards.
func (w *Workers) writeMemory() {
	for i := range w.memory.shards {
		w.writeShard(&w.memory.shards[i])
	}
}

// writeShard does the pending work of a shard and reports whether there was any. A log reports its
// own failure, and keeps its memory after a shortage of space or file descriptors.
func (w *Workers) writeShard(s *writeShard) bool {
	s.mu.Lock()
	writes, pressure := s.writes, s.pressure
	s.writes, s.spare, s.pressure = s.spare, nil, false
	var holders []*Log
	if pressure {
		holders = slices.Collect(maps.Keys(s.holders))
	}
	s.mu.Unlock()
	for _, l := range writes {
		_ = l.writeBack(false)
		w.extendAhead(l)
		l.o.Files.SyncAndClose(nil)
	}
	slices.SortFunc(holders, func(a, b *Log) int { return a.o.Partition.Compare(b.o.Partition) })
	for _, l := range holders {
		_ = l.releaseBuffer()
		l.o.Files.SyncAndClose(nil)
		if l.unsealed.Load() > 0 { // they have memory until they are sealed, and sealing may have failed
			w.submit(l)
		}
	}
	clear(writes)
	s.mu.Lock()
	s.spare = writes[:0]
	s.mu.Unlock()
	return len(writes) > 0
}
