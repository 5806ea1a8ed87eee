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
//
// A feed can also consist of transactions that put. A pipeline that cannot replay would then end again and again, and one
// that replays would keep losing to writers that ignore claims. So these pipelines reserve the keys that they join with. A
// writer waits until their transaction has ended, and their next one lets that writer go first. Like claims, reservations
// only ensure progress. Each wait for one has a limit, and the check does not rely on them.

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
	waiters            []chan struct{}
}

type joinedKey uint8

const (
	keyRead joinedKey = iota + 1
	keyReserved
	keyContested
)

const (
	// reservationTime is how long writers wait for one transaction at most, so that a handler that hangs does not keep its keys.
	reservationTime = claimTime
	// givingWayTime is how long a pipeline waits for a writer at most.
	givingWayTime = time.Second
)

// isJoin reports whether the view is a pipeline's, in a table that the pipeline has never changed.
func (v *View) isJoin() bool { return v.mayBeJoin && !v.table.isChangedBy(v.work.Pipeline.Group) }

// reserves reports whether a join makes writers wait. A pipeline that cannot replay has to decide that before it knows
// whether its transaction will be checked.
func (v *View) reserves() bool {
	w := v.work
	if !w.Pipeline.CannotReplay {
		return w.isRerun
	}
	if w.Pipeline.HasSeveralTables {
		return true
	}
	_, readsSeveral := v.table.joins.severalReads.Load(w.Pipeline.Group)
	return readsSeveral
}

// NoteSeveralReads precedes a handler's second read. Its transaction is then checked even if it puts nothing. A single row
// needs no check, because it was there when it was read.
func (v *View) NoteSeveralReads() {
	w := v.work
	if !w.hasSeveralReads && w.Pipeline.CannotReplay {
		v.table.joins.severalReads.Store(w.Pipeline.Group, nil)
	}
	w.hasSeveralReads = true
}

// Begin precedes each transaction of a pipeline. It waits for the writers that have waited for the last one, while the
// pipeline has no reservation for which they could be waiting.
func (w *Work) Begin(ctx context.Context, isRerun bool) {
	w.isRerun = isRerun
	if len(w.waiters) == 0 {
		return
	}
	deadline := time.Now().Add(givingWayTime)
	for _, hasEntered := range w.waiters {
		awaitClosed(ctx, hasEntered, deadline)
	}
	w.waiters = nil
}

// lookUpJoined is Table.lookUp for a key that a pipeline reads for the first time in a transaction.
func (v *View) lookUpJoined(ctx context.Context, q *query, reserves bool) ([]byte, error) {
	v.join(ctx, q.digest, reserves)
	q.isJoined = true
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
	if reserves {
		v.keys[d] = max(v.keys[d], keyReserved)
	} else {
		v.keys[d] = max(v.keys[d], keyRead)
	}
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
	if state := v.keys[d]; state == keyRead || state == keyReserved {
		v.keys[d] = keyContested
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

// enter lists the transaction among the writers of the tables that it changes, until EndCommit. It first waits for the
// reservations of its keys. It is in no list meanwhile, so no join waits for it while it waits for a join.
func (w *Work) enter(ctx context.Context, by Attempt) error {
	var hasEntered chan struct{}
	for {
		left, deadline := w.tryEnter(by, &hasEntered)
		if left != nil {
			w.EndCommit()
			awaitClosed(ctx, left, deadline)
		}
		if left == nil || ctx.Err() != nil {
			break
		}
	}
	if hasEntered == nil {
		return nil
	}
	close(hasEntered)
	return ctx.Err()
}

// tryEnter returns nil once the transaction is listed everywhere. Otherwise it returns what to wait for, and until when.
// It then leaves hasEntered with the join, and creates that channel if it is nil.
func (w *Work) tryEnter(by Attempt, hasEntered *chan struct{}) (left <-chan struct{}, deadline time.Time) {
	w.isCommitting = true
	for _, v := range w.views {
		j := v.table.joins
		if v.puts == 0 || v.isWriter {
			continue
		}
		j.mu.Lock()
		reader := v.reserverLocked(by)
		if reader == nil {
			v.enterLocked()
			j.mu.Unlock()
			continue
		}
		if *hasEntered == nil {
			*hasEntered = make(chan struct{})
		}
		if reader.givesWayAt.IsZero() {
			reader.givesWayAt = time.Now().Add(reservationTime)
		}
		reader.waiters = append(reader.waiters, *hasEntered)
		left, deadline = reader.leavingLocked(), reader.givesWayAt
		j.mu.Unlock()
		break
	}
	return left, deadline
}

// reserverLocked returns the view of a join for which a writer must wait, or nil.
func (v *View) reserverLocked(by Attempt) *View {
	for _, reader := range v.table.joins.readers {
		hasGivenWay := !reader.givesWayAt.IsZero() && !time.Now().Before(reader.givesWayAt)
		if hasGivenWay || !v.work.waitsFor(reader.work.Pipeline, by) {
			continue
		}
		for d := range v.sharedWith(reader) {
			if reader.keys[d] == keyReserved {
				return reader
			}
		}
	}
	return nil
}

// waitsFor reports whether a writer respects the reservations of a pipeline.
func (w *Work) waitsFor(p Pipeline, by Attempt) bool {
	switch {
	case p.Group == w.Pipeline.Group, p.Group == by.Inside:
		return false
	case by.IsRepeated && !p.CannotReplay: // It gives way to that pipeline's claims, outside its transaction.
		return false
	case by.IsRepeated && !by.Claims.AreHeld(): // It can afford to lose once.
		return true
	}
	// If each of the two has read what the other changes, waiting would only choose the loser, or be a deadlock.
	return !slices.ContainsFunc(w.views, func(v *View) bool { return v.isRead && v.table.isChangedBy(p.Group) })
}

// sharedWith yields the keys that a writer has put and a join has read. The caller holds the lock of their joins.
func (v *View) sharedWith(reader *View) func(yield func(Digest) bool) {
	return func(yield func(Digest) bool) {
		for i := range v.rows {
			r := &v.rows[i]
			if r.isPut && reader.keys[r.digest] != 0 && !yield(r.digest) {
				return
			}
		}
	}
}

func (v *View) enterLocked() {
	j := v.table.joins
	for _, reader := range j.readers {
		if reader.work.Pipeline.Group == v.work.Pipeline.Group { // For that pipeline, the table is no longer a join.
			continue
		}
		for d := range v.sharedWith(reader) {
			reader.contestLocked(d)
		}
	}
	v.isWriter = true
	j.writers = append(j.writers, v)
}

// EndCommit follows each attempt to commit or to prepare, whatever its result. After a success, the marker is in the log, or
// the coordinator shows that the transaction is decided or prepared.
func (w *Work) EndCommit() {
	if !w.isCommitting {
		return
	}
	w.isCommitting = false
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

// awaitClosed reports whether a channel was closed before a deadline, and before ctx ended.
func awaitClosed(ctx context.Context, c <-chan struct{}, deadline time.Time) bool {
	late := time.NewTimer(time.Until(deadline))
	defer late.Stop()
	select {
	case <-c:
		return true
	case <-late.C:
	case <-ctx.Done():
	}
	return false
}
