package recentid

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/store/catalog"
)

// Topic has the ids of one topic name. It outlives a deletion of the topic, which only removes the ids of its records.
// It is safe for concurrent use.
//
// An id is first claimed, while one caller adds its record to a batch. It is then pending until the batch is stored or
// lost, however long that takes, and even if the caller has left. The window of a stored id begins when it enters the
// table. A truncation cannot remove its record any more, because that is below the high watermark.
type Topic struct {
	all  *Registry
	name string

	isLoaded atomic.Bool // set with mu held
	run      uint64      // for the stamps; set before isLoaded

	claimEnded wait.Signal
	warnings   warnings

	mu      sync.Mutex // guards all below
	attempt *attempt   // the last one to load the ids; nil once they are loaded
	table   *Table
	// tenures has the log of each partition that the table's places refer to. It may have ended since.
	tenures   map[int32]*catalog.Tenure
	gaps      []gap
	pending   map[Digest]Receipt // The receipt is zero while the id is claimed.
	order     []Digest           // the pending ids as they were sent, and some that are settled
	isSwept   bool               // the next sweep is due
	isRemoved bool               // it has left Registry.topics
}

// Receipt refers to a record that was sent.
type Receipt struct {
	Batch Batch
	Nth   int32
}

// Batch is a batch of a producer.
type Batch interface {
	// Poll returns the outcome, if it is final. It must not wait, because the lock of the Topic is held.
	Poll() (o Outcome, isFinal bool)
}

// Outcome says where a batch or a record is stored. It is zero for one that is lost.
type Outcome struct {
	Tenure *catalog.Tenure
	Place
}

// Claim is the result of claiming an id. If it is zero, the caller must look the topic up again.
type Claim struct {
	IsGranted bool            // the id is new, and the caller must call NoteSent
	Stamp     Stamp           // for its record
	Changed   <-chan struct{} // another caller has the claim, and this is closed when that may have ended
	Pending   Receipt         // of an original that is not settled
	Stored    Outcome         // of one that is
}

// Claim claims an id, or returns what is known of its original.
func (t *Topic) Claim(d Digest) (Claim, error) {
	now := t.all.lived()
	t.mu.Lock()
	c, err := t.claimLocked(d, now)
	count := t.countLocked()
	t.mu.Unlock()
	t.warnOfCount(count, now)
	return c, err
}

func (t *Topic) claimLocked(d Digest, now int64) (Claim, error) {
	if t.isRemoved {
		return Claim{}, nil
	}
	t.table.Advance(now)
	place, isStored := t.table.Find(d)
	if isStored && t.tenures[place.Partition].Ending() != nil {
		t.followTenuresLocked()
		place, isStored = t.table.Find(d)
	}
	if isStored {
		return Claim{Stored: Outcome{t.tenures[place.Partition], place}}, nil
	}
	receipt, isPending := t.pending[d]
	if receipt.Batch != nil {
		return Claim{Pending: receipt}, nil
	}
	if isPending {
		return Claim{Changed: t.claimEnded.Next()}, nil
	}
	if err := t.admitLocked(now); err != nil {
		return Claim{}, err
	}
	if t.pending == nil {
		t.pending = map[Digest]Receipt{}
	}
	t.pending[d] = Receipt{}
	if !t.isSwept {
		t.isSwept = true
		t.all.Sweep.Wake()
	}
	return Claim{IsGranted: true, Stamp: Stamp{Run: t.run, Lived: t.table.now}}, nil
}

// admitLocked returns an error if the topic cannot take an id that it does not know.
func (t *Topic) admitLocked(now int64) error {
	o := &t.all.o
	if err := t.checkGapsLocked(now); err != nil {
		return err
	}
	if t.countLocked() >= o.IDsMax {
		t.settleOldestLocked()
		t.followTenuresLocked()
	}
	if n := t.countLocked(); n >= o.IDsMax {
		return fmt.Errorf("%w: topic %q has got %d within %v; try again later, or raise Options.OnceIDsMax", ErrTooMany, t.name, n, o.Window)
	}
	return nil
}

// count returns the number of ids that count for the limit.
func (t *Topic) count() int {
	if !t.isLoaded.Load() {
		return 0
	}
	t.lockNow()
	defer t.mu.Unlock()
	return t.countLocked()
}

func (t *Topic) countLocked() int { return t.table.Count() + len(t.pending) }

// lockNow locks mu, and brings the table to the present.
func (t *Topic) lockNow() {
	now := t.all.lived()
	t.mu.Lock()
	t.table.Advance(now)
}

// NoteSent ends a claim. The receipt is zero if no record was sent. Each new batch settles the earlier ones, so ids do
// not stay pending for lack of a caller that waits.
func (t *Topic) NoteSent(d Digest, r Receipt) {
	t.mu.Lock()
	if r.Nth == 0 {
		t.settleOldestLocked()
	}
	if r.Batch == nil {
		delete(t.pending, d)
	} else {
		t.pending[d] = r
		t.order = append(t.order, d)
	}
	t.mu.Unlock()
	t.claimEnded.Notify()
}

// Settle gives a pending id the final outcome of its batch. It does nothing if another goroutine has done that.
func (t *Topic) Settle(d Digest, r Receipt, o Outcome) {
	t.lockNow()
	defer t.mu.Unlock()
	if t.pending[d] == r {
		t.settleLocked(d, r, o)
	}
}

// settleOldestLocked settles the pending ids, up to the first one whose outcome is open.
func (t *Topic) settleOldestLocked() {
	n := 0
	for n < len(t.order) && t.pollLocked(t.order[n]) {
		n++
	}
	t.order = slices.Delete(t.order, 0, n)
}

// pollLocked settles an id if its outcome is final. It returns false if its record is still pending.
func (t *Topic) pollLocked(d Digest) bool {
	r := t.pending[d]
	if r.Batch == nil {
		return true
	}
	o, isFinal := r.Batch.Poll()
	if isFinal {
		t.settleLocked(d, r, o)
	}
	return isFinal
}

// settleLocked moves a pending id to the table, or forgets it if its record is lost.
func (t *Topic) settleLocked(d Digest, r Receipt, o Outcome) {
	delete(t.pending, d)
	if o.Tenure == nil {
		return
	}
	o.Offset += int64(r.Nth)
	if t.tenures[o.Partition] != o.Tenure { // An earlier ending must not remove this id later.
		t.followTenuresLocked()
		latest, kept := o.Tenure.Latest()
		if o.Offset >= kept {
			return
		}
		if t.tenures[o.Partition] == nil {
			t.tenures[o.Partition] = latest
		}
	}
	t.table.Add(d, o.Place)
}

// followTenuresLocked removes the ids whose records were lost in Reopen, or deleted with their topic.
func (t *Topic) followTenuresLocked() {
	var ends map[int32]int64
	for index, tenure := range t.tenures {
		if tenure.Ending() == nil {
			continue
		}
		if ends == nil {
			ends = map[int32]int64{}
		}
		t.tenures[index], ends[index] = tenure.Latest()
		if t.tenures[index] == nil {
			delete(t.tenures, index)
		}
	}
	if ends == nil {
		return
	}
	t.table.RemoveFunc(func(p Place) bool {
		end, hasEnded := ends[p.Partition]
		return hasEnded && p.Offset >= end
	})
}

// sweep settles the ids whose callers have left, releases memory, and warns. It reports whether it must be called again.
func (t *Topic) sweep(ctx context.Context) (again bool) {
	if !t.isLoaded.Load() {
		return t.sweepLoad(ctx)
	}
	t.lockNow()
	// Neither would ever shrink, and a full disk can make them large.
	t.order = append([]Digest(nil), slices.DeleteFunc(t.order, t.pollLocked)...)
	t.pending = maps.Collect(maps.All(t.pending))
	t.followTenuresLocked()
	t.mu.Unlock()
	for shard := range Shards {
		t.mu.Lock()
		t.table.Shrink(shard)
		t.mu.Unlock()
	}
	t.warnOfConfig()
	t.warnOfRetention(ctx)

	t.mu.Lock()
	defer t.mu.Unlock()
	hasGaps := t.checkGapsLocked(t.table.now) != nil
	t.isSwept = len(t.pending) > 0 || !t.table.IsReleased() || hasGaps
	if t.isSwept {
		return true
	}
	// The entry stays, so that the next call need not read the log.
	t.pending = nil
	clear(t.tenures)
	t.removeIfDeletedLocked()
	return false
}

// removeIfDeletedLocked takes a topic without ids out of the registry, if it does not exist any more.
func (t *Topic) removeIfDeletedLocked() {
	if t.all.o.Catalog.Width(t.name) == 0 {
		t.isRemoved = true
		t.all.topics.CompareAndDelete(t.name, t)
	}
}
