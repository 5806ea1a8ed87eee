package oncelog

import (
	"math"
	"sync"
	"sync/atomic"

	"github.com/oncelog/oncelog/internal/basics/goroutine"
)

// losses decides which calls of Flush and Close report a lost batch. If only the next call did, it could be that of
// another goroutine, and the sender would get nil. If all later calls did, one loss would end the producer's use.
//
// So a loss is kept once for each goroutine that has records in the batch, and once for anyone, because a goroutine
// may also flush what others have sent. An entry is returned until a Flush has reported it and the program has then
// sent again, which shows that it has handled the error. See docs/internals/decisions/flush.md.
//
// A transactional producer has only the entry for anyone, which stays until its transaction ends.
type losses struct {
	producers *openProducers // nil for a transactional producer, whose losses Store.Close need not report
	reported  atomic.Int32   // how many entries are not unreported; written with mu held

	mu      sync.Mutex // only the lock of producers is locked after it
	entries map[goroutine.Token]lossEntry
	unseen  *unseenLoss
}

// anyone is the key of the entry that every caller gets, and the sender of all records in transactions.
const anyone goroutine.Token = 0

// lossEntry is the first loss that the program has not handled.
type lossEntry struct {
	err   error
	state lossState
}

// lossState is how much the program knows of a loss.
type lossState uint8

const (
	lossUnreported lossState = iota
	lossSuspected            // Flush has returned ErrOutcomeUnknown for it, which the caller may follow up
	lossReported
)

// add records that the batch of a claim is lost. The caller holds the lock of the batch's accumulator.
func (x *losses) add(c claim, err error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, key := range [...]goroutine.Token{anyone, c.sender} {
		next := lossEntry{err: err}
		if c.warned {
			next.state = lossSuspected
		}
		if earlier, found := x.entries[key]; found && earlier.state != lossReported {
			next = lossEntry{err: earlier.err, state: min(earlier.state, next.state)}
		}
		x.setLocked(key, next)
	}
	if s := c.batch; x.producers != nil && !s.seen && s.unseen == nil {
		x.unseen = x.producers.noteLoss(x.unseen, err)
		s.unseen = x.unseen
	}
}

// report returns the loss that a call of Flush or Close must return, or nil. The state is lossSuspected if that call
// returns ErrOutcomeUnknown too, and otherwise lossReported.
func (x *losses) report(caller goroutine.Token, state lossState) (err error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, key := range [...]goroutine.Token{anyone, caller} { // The caller's own loss takes precedence.
		if entry, found := x.entries[key]; found {
			err = entry.err
			x.setLocked(key, lossEntry{err: err, state: max(entry.state, state)})
		}
	}
	if x.unseen != nil {
		x.producers.noteSeen(x.unseen, math.MaxInt)
		x.unseen = nil
	}
	return err
}

// sentAgain removes the entries that the program has handled, now that a goroutine has sent a record.
func (x *losses) sentAgain(sender goroutine.Token) {
	if sender == anyone || x.reported.Load() == 0 {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	knows := x.entries[sender].state != lossUnreported
	if knows {
		x.setLocked(sender, lossEntry{})
	}
	if state := x.entries[anyone].state; state == lossReported || (state == lossSuspected && knows) {
		x.setLocked(anyone, lossEntry{})
	}
}

// endTransaction removes the loss of a transaction that has ended.
func (x *losses) endTransaction() {
	x.mu.Lock()
	defer x.mu.Unlock()
	if len(x.entries) > 0 {
		x.setLocked(anyone, lossEntry{})
	}
}

// setLocked replaces an entry. The zero value removes it.
func (x *losses) setLocked(key goroutine.Token, entry lossEntry) {
	if x.entries[key].state != lossUnreported {
		x.reported.Add(-1)
	}
	if entry.state != lossUnreported {
		x.reported.Add(1)
	}
	if entry.err == nil {
		delete(x.entries, key)
		return
	}
	if x.entries == nil {
		x.entries = map[goroutine.Token]lossEntry{}
	}
	x.entries[key] = entry
}
