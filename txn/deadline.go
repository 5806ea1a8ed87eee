package txn

import (
	"container/heap"
	"context"
	"sort"
	"sync"
	"time"

	"github.com/oncelog/oncelog/internal/basics/wait"
)

// deadlines has the ongoing transactions in order of their timeout, so that a single
// timer serves all ids. Each id is in it at most once: its next transaction is considered
// when the deadline of the last one passes.
type deadlines struct {
	mu   sync.Mutex // leaf, after that of a shard
	heap deadlineHeap
	// sooner receives a token when the first deadline becomes earlier. Its capacity is 1.
	sooner chan struct{}
}

// deadline is a point in running time, in ms, with its id.
type deadline struct {
	at    int64
	entry *entry
}

type deadlineHeap []deadline

func (h deadlineHeap) Len() int           { return len(h) }
func (h deadlineHeap) Less(i, j int) bool { return h[i].at < h[j].at }
func (h deadlineHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *deadlineHeap) Push(d any)        { *h = append(*h, d.(deadline)) }

func (h *deadlineHeap) Pop() any {
	last := len(*h) - 1
	d := (*h)[last]
	(*h)[last] = deadline{}
	*h = (*h)[:last]
	return d
}

func (d *deadlines) add(one deadline) {
	d.mu.Lock()
	defer d.mu.Unlock()
	first := len(d.heap) == 0 || one.at < d.heap[0].at
	heap.Push(&d.heap, one)
	if first {
		wait.Notify(d.sooner)
	}
}

// take removes and returns the first deadline if it is before a time.
func (d *deadlines) take(before int64) (deadline, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.heap) == 0 || d.heap[0].at >= before {
		return deadline{}, false
	}
	return heap.Pop(&d.heap).(deadline), true
}

// wait returns the duration from a time until the first deadline has passed, at most an
// hour.
func (d *deadlines) wait(from int64) time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.heap) == 0 {
		return time.Hour
	}
	return min(max(time.Duration(d.heap[0].at+1-from)*time.Millisecond, 0), time.Hour)
}

// schedule adds the deadline of an ongoing transaction. The caller must hold the lock of
// the shard.
func (c *Coordinator) schedule(e *entry) {
	c.assertLocked(e.id)
	if e.t.State != Ongoing || e.t.TimeoutMs == noTimeout || c.o.ReadOnly {
		return
	}
	if e.t.due == 0 {
		e.t.due = c.o.host.Clock.Lived() + int64(e.t.TimeoutMs)
	}
	if e.scheduled == 0 || e.t.due < e.scheduled {
		c.scheduleAt(e, e.t.due)
	}
}

func (c *Coordinator) scheduleAt(e *entry, at int64) {
	e.scheduled = at
	c.deadlines.add(deadline{at, e})
}

// dueOf returns the deadline of a transaction that was read from the log. The time during
// which the store was closed counts only in part, and not at all if the clock was set
// back.
func (c *Coordinator) dueOf(t *Transaction) int64 {
	if t.State != Ongoing || t.TimeoutMs == noTimeout {
		return 0
	}
	left := sort.Search(int(max(t.TimeoutMs, 0)), func(left int) bool {
		return c.o.host.Clock.Cutoff(time.Duration(int(t.TimeoutMs)-left) * time.Millisecond).IsOld(t.StartMs)
	})
	return max(c.o.host.Clock.Lived()+int64(left), 1)
}

// abortExpired aborts the ongoing transactions whose timeout has passed.
func (c *Coordinator) abortExpired(ctx context.Context) {
	lived := c.o.host.Clock.Lived()
	for ctx.Err() == nil {
		d, due := c.deadlines.take(lived)
		if !due {
			return
		}
		if !c.over(d, lived) || c.usable(ctx, d.entry.id) != nil {
			continue
		}
		_, _ = c.fence(ctx, d.entry.id, EventTimedOut) // over schedules a retry
	}
}

// over reports whether the transaction of a deadline must be aborted. It schedules
// another check, in case the abort fails. If the id has a newer transaction, over
// schedules the deadline of that one.
func (c *Coordinator) over(d deadline, lived int64) bool {
	s := c.shard(d.entry.id)
	s.mu.Lock()
	defer s.mu.Unlock()
	e := d.entry
	if s.entries[e.id] != e || e.scheduled != d.at {
		return false
	}
	e.scheduled = 0
	if !e.t.expired(lived) {
		c.schedule(e)
		return false
	}
	again := c.o.AbortInterval
	if e.pending != pendingNone { // another request for the id is under way
		again = retryAfter
	}
	c.scheduleAt(e, lived+again.Milliseconds())
	return true
}

// watcher is called if a transaction has timed out, after the attempt to abort it. It must not block.
type watcher = interface{ TimedOut() }

// HasTimedOut reports whether the coordinator has aborted the transaction that an id had with this epoch because of
// its timeout. It knows only the last transaction that it has aborted.
func (in inside) HasTimedOut(id string, epoch int16) bool {
	s := in.Of.shard(id)
	s.mu.Lock()
	defer s.mu.Unlock()
	e := s.entries[id]
	return e != nil && e.hasTimedOut && e.fencedEpoch == epoch
}
