package log

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/vfs"
)

// This file lets retention go on during a slow copy. The log removes its segments as usual, and the copy
// keeps open those that it has not read yet. The space of each is free as soon as the copy is done with it.

// copySet has the copies of a log that are in progress.
type copySet struct {
	atomic.Int32 // their number; no segment is replaced and no producer snapshot is removed until it is 0

	mu       sync.Mutex // guards yielding and their fields spared; held while a segment is opened or closed
	yielding []*Copy    // those that allow the removal of segments
}

// spared is what a copy has of the segments that its log has removed.
type spared struct {
	removed []*segment.Segment // those up to the end of the copy, in order
	next    int64              // the base offset after the last of them
	open    map[*segment.Segment]*segment.Handle
	done    map[*segment.Segment]bool // the copy no longer needs them
}

// sparedOpen counts the removed segments that the copies of this process keep open.
var sparedOpen atomic.Int64

// sparedMax limits sparedOpen. Beyond it, a segment that a copy needs stays in its log, with all after it.
var sparedMax = sync.OnceValue(func() int64 { return int64(min(vfs.DescriptorsMax()/8, 8192)) })

// AllowRemoval lets the log remove segments during the copy, which must read them through Acquire or Write.
func (s sender) AllowRemoval() {
	set := &s.copy.log.copies
	set.mu.Lock()
	defer set.mu.Unlock()
	set.yielding = append(set.yielding, s.copy)
}

// Acquire pins a segment of the copy. If the log has removed it, that succeeds only once.
func (s sender) Acquire(in *segment.Segment) (*segment.Handle, error) {
	h, err := in.Acquire()
	if err != nil {
		set := &s.copy.log.copies
		set.mu.Lock()
		defer set.mu.Unlock()
		if h = s.copy.spared.take(in); h != nil {
			return h, nil
		}
	}
	return h, err
}

// Done records that the copy will not acquire some segments any more.
func (s sender) Done(segments ...*segment.Segment) {
	set, kept := &s.copy.log.copies, &s.copy.spared
	set.mu.Lock()
	defer set.mu.Unlock()
	if kept.done == nil {
		kept.done = map[*segment.Segment]bool{}
	}
	for _, in := range segments {
		kept.done[in] = true
		kept.close(in)
	}
}

// take returns the handle of a removed segment, which the caller must release, or nil.
func (k *spared) take(in *segment.Segment) *segment.Handle {
	h := k.open[in]
	if h != nil {
		delete(k.open, in)
		sparedOpen.Add(-1)
	}
	return h
}

func (k *spared) close(in *segment.Segment) {
	if h := k.take(in); h != nil {
		_ = h.Release() // it was only read
	}
}

func (k *spared) closeAll() {
	for in := range k.open {
		k.close(in)
	}
}

// keep opens a segment, and reports whether it could.
func (k *spared) keep(in *segment.Segment) bool {
	if k.open[in] != nil {
		return true
	}
	if sparedOpen.Load() >= sparedMax() {
		return false
	}
	h, err := in.Acquire()
	if err != nil { // the copy meets the error itself
		return false
	}
	if k.open == nil {
		k.open = map[*segment.Segment]*segment.Handle{}
	}
	k.open[in] = h
	sparedOpen.Add(1)
	return true
}

// end removes a copy from the set.
func (set *copySet) end(c *Copy) {
	set.mu.Lock()
	defer set.mu.Unlock()
	set.yielding = slices.DeleteFunc(set.yielding, func(other *Copy) bool { return other == c })
	c.spared.closeAll()
	set.Add(-1)
}

// blocks reports whether a copy forbids the removal of all segments.
func (set *copySet) blocks() bool {
	set.mu.Lock()
	defer set.mu.Unlock()
	return int(set.Load()) > len(set.yielding)
}

// giveUpSpace closes the removed segments, because the disk is full. The copies that needed them fail.
func (set *copySet) giveUpSpace() {
	set.mu.Lock()
	defer set.mu.Unlock()
	for _, c := range set.yielding {
		c.spared.closeAll()
	}
}

// spareForCopies hands the first n segments to the copies that need them. It returns how many of them the
// caller must remove now. The caller must hold maintainMu.
func (l *Log) spareForCopies(n int) int {
	set := &l.copies
	if set.Load() == 0 || l.isFull() {
		return n
	}
	set.mu.Lock()
	defer set.mu.Unlock()
	segments := l.view.Load().segments
	for i, in := range segments[:n] {
		has := func(c *Copy) bool { return in.Base <= c.at.HighWatermark }
		if slices.ContainsFunc(set.yielding, func(c *Copy) bool { return has(c) && !c.spared.done[in] && !c.spared.keep(in) }) {
			return i
		}
		for _, c := range set.yielding {
			if has(c) {
				c.spared.removed, c.spared.next = append(c.spared.removed, in), segments[i+1].Base
			}
		}
	}
	return n
}

// view returns the segments of the log, preceded by those of the copy that the log has removed.
func (c *Copy) view() *view {
	v := c.log.view.Load() // first: a segment is handed over before it leaves the log
	c.log.copies.mu.Lock()
	defer c.log.copies.mu.Unlock()
	k := &c.spared
	if len(k.removed) == 0 {
		return v
	}
	if k.next > c.at.HighWatermark {
		return &view{slices.Clip(k.removed)}
	}
	if i := v.find(k.next); i >= 0 && v.segments[i].Base == k.next {
		return &view{slices.Concat(k.removed, v.segments[i:])}
	}
	return v // segments between them are gone
}
