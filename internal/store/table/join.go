package table

import (
	"context"
	"slices"
	"sync"
	"time"
)

// This file has the rules for a join, which is a pipeline's use of a table that it does not change.
//
// A join must keep up with a feed that changes its keys faster than its handler runs. So its rows are checked only against
// the transactions that put them, and not against the records of producers, which take no turns. Such a transaction lists
// itself among the writers of its tables before it appends, and marks each of its keys that a join has read as contested. A
// join that reads a key later finds the writer in that list. The check then looks only at the contested rows. Reading the
// log again would show the same, but would take as long as an old ongoing transaction hides records.

// Pipeline describes the pipeline to which a Work belongs. It is zero for any other transaction.
type Pipeline struct {
	Group string
	// CannotReplay is set if a conflict ends the pipeline.
	CannotReplay bool
	// HasSeveralTables is set if it may join with one table and change another.
	HasSeveralTables bool
}

// joins connects the joins of one topic with the transactions that put its keys. It outlasts the topic's tables, because a
// transaction may commit after its table was closed.
type joins struct {
	// severalReads has the groups in which a handler has read several rows, so that their transactions are checked.
	severalReads sync.Map

	mu      sync.Mutex // leaf; also guards the fields of each joined
	readers []*View
	writers []*View // that are committing; their rows stay as they are meanwhile
}

// joined is the part of a View that other transactions see.
type joined struct {
	keys      map[Digest]joinedKey
	contested []Digest

	isReader, isWriter bool          // The view is in that list. Only its own goroutine changes these two.
	left               chan struct{} // is closed when the view leaves its lists; nil until a goroutine waits for that
	givesWayAt         time.Time     // when its reservations stop counting; zero until a writer waits
	waiters            []precedence
}

type joinedKey struct{ isReserved, isContested bool }

// isJoin reports whether the view is a pipeline's, in a table that the pipeline has never changed.
func (v *View) isJoin() bool { return v.mayBeJoin && !v.table.isChangedBy(v.work.Pipeline.Group) }

// NoteSeveralReads precedes a handler's second read. From that call of the handler on, the reads are checked even if the
// transaction puts nothing. A single row needs no check, because it was there when it was read.
func (v *View) NoteSeveralReads(ctx context.Context) {
	w := v.work
	if w.hasSeveralReads {
		return
	}
	w.hasSeveralReads = true
	w.severalFrom = w.Call
	if !w.Pipeline.CannotReplay {
		return
	}
	v.table.joins.severalReads.Store(w.Pipeline.Group, nil)
	for i := 0; i < len(v.rows) && v.mayBeJoin; i++ {
		if r := &v.rows[i]; r.isRead && r.readIn == w.Call && !r.isReserved {
			r.isReserved = true
			v.join(ctx, r.digest, true)
		}
	}
}

// isBeforeSeveralReads reports whether the calls of the handler up to one have each read a single row.
func (w *Work) isBeforeSeveralReads(call uint32) bool {
	return !w.hasSeveralReads || int32(call-w.severalFrom) < 0
}

// lookUpJoined is Table.lookUp for a key that a pipeline reads or reserves for the first time in a transaction.
func (v *View) lookUpJoined(ctx context.Context, q *query, reserves bool) ([]byte, error) {
	v.join(ctx, q.digest, reserves)
	q.isJoined = true
	q.isReserved = reserves
	value, err := v.table.lookUp(ctx, q)
	// A prepared transaction has passed its check, but is no longer listed, and may be from an earlier process.
	isWorthWaiting := reserves && q.prepared != nil && *q.prepared != v.work.awaitedPrepared
	if err == nil && isWorthWaiting {
		v.work.awaitedPrepared = *q.prepared
		briefly, cancel := context.WithTimeout(ctx, givingWayTime)
		_ = v.table.awaitRun(briefly, *q.prepared, q.digest, always) // The next lookup has the error.
		cancel()
		q.prepared = nil
		value, err = v.table.lookUp(ctx, q)
	}
	if q.prepared != nil {
		j := v.table.joins
		j.mu.Lock()
		v.contestLocked(q.digest)
		j.mu.Unlock()
	}
	return value, err
}

// join notes a key before its lookup. To reserve it, it first waits for the writers that are committing it.
func (v *View) join(ctx context.Context, d Digest, reserves bool) {
	j := v.table.joins
	j.mu.Lock()
	defer j.mu.Unlock()
	if !v.isReader {
		v.isReader = true
		j.readers = append(j.readers, v)
	}
	if v.keys == nil {
		v.keys = map[Digest]joinedKey{}
	}
	key := v.keys[d]
	key.isReserved = key.isReserved || reserves
	v.keys[d] = key
	writer := j.writerOfLocked(d)
	if writer != nil && reserves {
		deadline := time.Now().Add(givingWayTime)
		for isInTime := true; writer != nil && isInTime; writer = j.writerOfLocked(d) {
			left := writer.leavingLocked()
			j.mu.Unlock()
			isInTime = awaitClosed(ctx, left, deadline)
			j.mu.Lock()
		}
	}
	if writer != nil {
		v.contestLocked(d)
	}
}

// unjoin forgets a key that a listing has looked up and has not shown.
func (v *View) unjoin(d Digest) {
	if _, isUsed := v.byKey[d]; isUsed || !v.isReader {
		return
	}
	j := v.table.joins
	j.mu.Lock()
	defer j.mu.Unlock()
	delete(v.keys, d)
}

// writerOfLocked returns the view of a transaction that is committing a key, or nil.
func (j *joins) writerOfLocked(d Digest) *View {
	for _, writer := range j.writers {
		if writer.hasPut(d) {
			return writer
		}
	}
	return nil
}

func (v *View) hasPut(d Digest) bool {
	i, found := v.byKey[d]
	return found && v.rows[i].isPut
}

func (v *View) leavingLocked() <-chan struct{} {
	if v.left == nil {
		v.left = make(chan struct{})
	}
	return v.left
}

func (v *View) contestLocked(d Digest) {
	if key, isJoined := v.keys[d]; isJoined && !key.isContested {
		key.isContested = true
		v.keys[d] = key
		v.contested = append(v.contested, d)
	}
}

// findContested marks the rows that writers have contested so far, and reports whether there is any.
func (v *View) findContested() bool {
	if !v.isReader {
		return false
	}
	j := v.table.joins
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, d := range v.contested {
		if i, found := v.byKey[d]; found {
			v.rows[i].isContested = true
		}
	}
	return len(v.contested) > 0
}

// enterLocked lists the view among the writers, and contests the keys that it has put.
func (v *View) enterLocked() {
	j := v.table.joins
	for _, reader := range j.readers {
		if reader.work.Pipeline.Group == v.work.Pipeline.Group { // For that pipeline, the table is no longer a join.
			continue
		}
		for i := range v.rows {
			if r := &v.rows[i]; r.isPut {
				reader.contestLocked(r.digest)
			}
		}
	}
	v.isWriter = true
	j.writers = append(j.writers, v)
}

// EndCommit follows each attempt to commit or to prepare, whatever its result. After a success, the marker is in the log, or
// the coordinator shows that the transaction is decided or prepared.
func (w *Work) EndCommit() {
	if w.isCommitting {
		w.isCommitting = false
		w.leaveWriters()
	}
}

func (w *Work) leaveWriters() {
	for _, v := range w.views {
		if v.isWriter {
			j := v.table.joins
			j.mu.Lock()
			v.isWriter = false
			j.writers = v.leaveLocked(j.writers)
			j.mu.Unlock()
		}
	}
}

// endJoin ends the reservations of a view, and forgets its keys.
func (v *View) endJoin() {
	if !v.isReader {
		return
	}
	j := v.table.joins
	j.mu.Lock()
	v.isReader = false
	j.readers = v.leaveLocked(j.readers)
	j.mu.Unlock()
	v.work.waiters = append(v.work.waiters, v.waiters...)
}

// leaveLocked removes the view from a list, and wakes the goroutines that wait for it.
func (v *View) leaveLocked(list []*View) []*View {
	if v.left != nil {
		close(v.left)
		v.left = nil
	}
	i := slices.Index(list, v)
	return slices.Delete(list, i, i+1)
}
