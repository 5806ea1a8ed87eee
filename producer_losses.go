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
// may also flush what others have sent. An entry is returned until it has been reported and the program has then
// sent again, which shows that it has handled the error. See docs/internals/decisions/flush.md.
//
// A transactional producer has only the entry for anyone, which stays until its transaction ends.
type losses struct {
	producers *openProducers // nil for a transactional producer, whose losses Store.Close need not report
	reported  atomic.Int32   // how many entries have been reported; written with mu held

	mu      sync.Mutex // only the lock of producers is locked after it
	entries map[goroutine.Token]lossEntry
	added   int64 // calls of add
	unseen  *unseenLoss
}

// anyone is the key of the entry that every caller gets, and the sender of all records in transactions.
const anyone goroutine.Token = 0

// lossEntry is the first loss that the program has not handled.
type lossEntry struct {
	err        error
	unreported int64 // lost records of which the program does not know
	since      int64 // the value of losses.added for the first of them
}

func (e lossEntry) isReported() bool { return e.err != nil && e.unreported == 0 }

// add records that the batch of a claim is lost. The caller holds the lock of the batch's accumulator.
func (x *losses) add(c claim, err error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.added++
	for _, key := range [...]goroutine.Token{anyone, c.sender} {
		entry := x.entries[key]
		if entry.unreported == 0 {
			entry = lossEntry{err: err, since: x.added}
		}
		entry.unreported += c.records
		x.setLocked(key, entry)
	}
	s := c.batch
	s.addedAs = x.added
	if x.producers != nil && !s.seen && s.unseen == nil {
		x.unseen = x.producers.noteLoss(x.unseen, err)
		s.unseen = x.unseen
	}
}

// report returns the loss that a call of Flush or Close must return, or nil. It counts as reported only if the
// answer is final. After ErrOutcomeUnknown, a program sends nothing again, and calls Flush later.
func (x *losses) report(caller goroutine.Token, isFinal bool) (err error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, key := range [...]goroutine.Token{anyone, caller} { // The caller's own loss takes precedence.
		entry, found := x.entries[key]
		if found {
			err = entry.err
		}
		if found && isFinal {
			x.setLocked(key, lossEntry{err: err})
		}
	}
	if x.unseen != nil {
		x.producers.noteSeen(x.unseen, math.MaxInt)
		x.unseen = nil
	}
	return err
}

// reportRecord records that Ack.Wait has returned the loss of a record for the first time. A sender that has waited
// for all its lost records needs no report from Flush. The caller holds the lock of the batch's accumulator.
func (x *losses) reportRecord(a Ack) {
	x.mu.Lock()
	defer x.mu.Unlock()
	entry := x.entries[a.sender]
	if a.sender != anyone && entry.unreported > 0 && a.sent.addedAs >= entry.since {
		entry.unreported--
		x.setLocked(a.sender, entry)
	}
}

// sentAgain removes the entries that the program has handled, now that a goroutine has sent a record.
func (x *losses) sentAgain(sender goroutine.Token) {
	if sender == anyone || x.reported.Load() == 0 {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, key := range [...]goroutine.Token{anyone, sender} {
		if x.entries[key].isReported() {
			x.setLocked(key, lossEntry{})
		}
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
	if x.entries[key].isReported() {
		x.reported.Add(-1)
	}
	if entry.isReported() {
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
