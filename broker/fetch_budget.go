package broker

import "errors"

// errNoMemory is the error of a read for which the account has no room.
var errNoMemory = errors.New("broker: no memory is free for the records")

// readBudget charges the records of a response to its request, before the store reads them. It
// does not wait while the store reads.
type readBudget struct {
	request *budget
	paid    int // bytes that are charged to the request
	spent   int // of paid, by reads
	lacked  int // what spent would have been after the first refused read; 0: none was refused
}

// Take implements batch.Budget.
func (b *readBudget) Take(bytes int) error {
	next := b.spent + frameWeight(bytes) + min(bytes, copiedMax)
	if next > b.paid && !b.request.tryTake(next-b.paid) {
		if b.lacked == 0 {
			b.lacked = next
		}
		return errNoMemory
	}
	b.spent, b.paid = next, max(b.paid, next)
	return nil
}

// release gives the memory back, after the results were closed.
func (b *readBudget) release() {
	b.request.claim.Release(b.paid)
	*b = readBudget{request: b.request}
}

// await waits for the memory that a read lacked, after the results were closed. It returns without
// the memory if the connection ends.
func (b *readBudget) await() {
	lacked := b.lacked
	if b.release(); b.request.Take(lacked) == nil {
		b.paid = lacked
	}
}
