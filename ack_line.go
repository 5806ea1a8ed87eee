package oncelog

import (
	"cmp"
	"container/heap"
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/log"
)

// waitingLines has the calls of Ack.WaitHandled, in one line for each group and partition, ordered by offset.
//
// Only the first waiter of a line watches the group's log, as a reader does, so a commit costs nothing for the others. A
// waiter that leaves wakes those whose records the group has passed, and the one that is then first. No waiter decides for
// another one: each reads the group's offset itself, and joins the line again if that has moved back.
//
// A line belongs to one tenure of the partition. When that ends, the first waiter leaves, and then each next one. So a
// waiter whose record was lost does not stay behind one whose record was kept.
type waitingLines struct {
	mu    sync.Mutex // leaf; also protects line and index of each waiter
	lines map[lineKey]*waitingLine
}

type lineKey struct {
	group  string
	tenure *catalog.Tenure
}

// waitingLine is a heap, because waiters arrive and leave in any order.
type waitingLine struct {
	key     lineKey
	waiters []*waiter
}

// waiter is a call of Ack.WaitHandled.
type waiter struct {
	offset int64
	woken  chan int // by the watch or by another waiter
	watch  log.Watch
	line   *waitingLine // nil: it is in none
	index  int
}

func (l *waitingLine) Len() int           { return len(l.waiters) }
func (l *waitingLine) Less(i, j int) bool { return l.waiters[i].offset < l.waiters[j].offset }

func (l *waitingLine) Swap(i, j int) {
	l.waiters[i], l.waiters[j] = l.waiters[j], l.waiters[i]
	l.waiters[i].index, l.waiters[j].index = i, j
}

func (l *waitingLine) Push(x any) {
	w := x.(*waiter)
	w.line, w.index = l, l.Len()
	l.waiters = append(l.waiters, w)
}

func (l *waitingLine) Pop() any {
	last := l.Len() - 1
	w := l.waiters[last]
	w.line = nil
	l.waiters[last] = nil
	l.waiters = l.waiters[:last]
	return w
}

func (w *waiter) wake() { wait.Offer(w.woken, 0) }

// join puts a waiter into a line unless it is there already, and wakes it if that makes it the first.
func (ls *waitingLines) join(w *waiter, key lineKey) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if w.line != nil && w.line.key == key {
		return
	}
	ls.leaveLocked(w, -1)
	l := ls.lines[key]
	if l == nil {
		l = &waitingLine{key: key}
		ls.lines[key] = l
	}
	heap.Push(l, w)
	if w.index == 0 {
		w.wake()
	}
}

func (ls *waitingLines) isFirst(w *waiter) bool {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	return w.line != nil && w.index == 0
}

// leave removes a waiter from its line. If its record is below the committed offset, leave also removes and wakes the
// others that are.
func (ls *waitingLines) leave(w *waiter, committed int64) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.leaveLocked(w, committed)
}

func (ls *waitingLines) leaveLocked(w *waiter, committed int64) {
	l := w.line
	if l == nil {
		return
	}
	first := l.waiters[0]
	heap.Remove(l, w.index)
	isHandled := committed > w.offset // Otherwise the waiter may have seen that offset long ago.
	for isHandled && l.Len() > 0 && l.waiters[0].offset < committed {
		heap.Pop(l).(*waiter).wake()
	}
	if l.Len() == 0 {
		delete(ls.lines, l.key)
	} else if l.waiters[0] != first {
		l.waiters[0].wake()
	}
}

// awaitCommit waits until the group has committed an offset beyond the record.
func (at location) awaitCommit(ctx context.Context, group string) error {
	tenure, _ := at.tenure.Latest() // It is read before the offset, so that a change in between is noticed.
	committed, err := at.committed(ctx, group)
	if err != nil || committed > at.offset {
		return err
	}
	s := at.producer.store
	w := &waiter{offset: at.offset, woken: make(chan int, 1)}
	defer w.watch.Stop()
	defer func() { s.groups.waiting.leave(w, committed) }()
	var layout <-chan struct{}
	for err == nil && committed <= at.offset {
		s.groups.waiting.join(w, lineKey{group, tenure})
		select {
		case <-w.woken:
		case <-layout:
		case <-s.participants.Term().Done():
			return ErrNotLeader
		case <-s.catalog.Background().Done():
			return ErrClosed
		case <-ctx.Done():
			return ctx.Err()
		}
		layout = nil
		if s.groups.waiting.isFirst(w) {
			layout = s.catalog.LayoutChanged() // The log of the group may not exist yet, and the tenure may end.
			w.watchGroup(s.catalog, group)
		}
		tenure, _ = at.tenure.Latest()
		committed, err = at.committed(ctx, group)
	}
	return err
}

// watchGroup makes the next append to the group's log wake the waiter. It ignores errors, which Groups.Fetch returns too.
func (w *waiter) watchGroup(c *catalog.Catalog, group string) {
	if tp, err := c.StatePartitionOf(topic.ConsumerOffsets, group); err == nil {
		if l, err := c.StateLog(tp); err == nil {
			w.watch.Start(l, log.FrontierHighWatermark, l.Frontiers().HighWatermark, w.woken, 0)
		}
	}
}

// committed returns the group's offset in the partition of the record. That is negative if there is none, or with an error.
func (at location) committed(ctx context.Context, group string) (int64, error) {
	var buffer [1]OffsetCommitted
	found, err := at.producer.store.groups.Fetch(ctx, buffer[:0], group, []TopicPartition{at.tenure.Log.Partition()}, false)
	// The offset is that of another record if the record was lost before.
	loss, _ := at.visit(func(*log.Log) error { return nil })
	if err := cmp.Or(loss, err); err != nil {
		return -1, err
	}
	return found[0].Offset, nil
}

// explainNoOffsets adds to the error of a context that the group has no offsets, if that is so.
func (at location) explainNoOffsets(ctx context.Context, group string, cause error) error {
	if ctx.Err() == nil || !errors.Is(cause, ctx.Err()) {
		return cause
	}
	ctx, cancel := wait.WithGrace(ctx)
	defer cancel()
	if committed, err := at.committed(ctx, group); err != nil || committed >= 0 { // This costs less than a list.
		return cause
	}
	if all, err := at.producer.store.groups.FetchAll(ctx, nil, group, false); err != nil || len(all) > 0 {
		return cause
	}
	return fmt.Errorf("%w: the group has no offsets; check its name, and that its pipeline or its consumers run", cause)
}
