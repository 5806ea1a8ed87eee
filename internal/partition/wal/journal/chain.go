package journal

import "sync"

// chain hands the checksum of each run to the next one, whose header must have it. Flights copy their runs in
// parallel, but the chain makes them hash in order. It is safe for concurrent use.
type chain struct {
	mu       sync.Mutex // leaf
	moved    sync.Cond
	sequence uint64 // of the run that is hashed next
	sum      uint64 // of the run before that one
}

// newChain returns a chain that begins with the run of a sequence.
func newChain(sequence, sum uint64) *chain {
	c := &chain{sequence: sequence, sum: sum}
	c.moved.L = &c.mu
	return c
}

// await waits until all runs before a sequence are hashed, and returns the checksum of the last one. The wait is
// short, because no flight touches the disk before it has hashed its run.
func (c *chain) await(sequence uint64) uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.sequence != sequence {
		c.moved.Wait()
	}
	return c.sum
}

// pass gives the run with a sequence its turn. sum is the checksum of the run before it.
func (c *chain) pass(sequence, sum uint64) {
	c.mu.Lock()
	c.sequence, c.sum = sequence, sum
	c.mu.Unlock()
	c.moved.Broadcast()
}
