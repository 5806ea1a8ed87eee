package txn

import (
	"sync"
	"time"

	"github.com/oncelog/oncelog/log"
)

// waits has the calls that wait for the end of a transaction.
type waits struct {
	mu       sync.Mutex // leaf
	last     int
	underway map[int]waitingCall
}

type waitingCall struct {
	id    string
	since time.Time
}

func (w *waits) begin(id string) (key int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.underway == nil {
		w.underway = map[int]waitingCall{}
	}
	w.last++
	w.underway[w.last] = waitingCall{id, time.Now()}
	return w.last
}

func (w *waits) end(key int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.underway, key)
}

// Stalled returns the number of calls that have been waiting for the end of a transaction for longer than
// after. It also returns the longest of these waits, and a partition in which that transaction has no marker
// yet. The partition is the zero value if the call waits for the transaction log itself.
func (in inside) Stalled(after time.Duration) (n int, longest time.Duration, unmarked log.TopicPartition) {
	c := in.Of
	c.waits.mu.Lock()
	var id string
	for _, w := range c.waits.underway {
		waited := time.Since(w.since)
		if waited <= after {
			continue
		}
		if n++; waited > longest {
			id, longest = w.id, waited
		}
	}
	c.waits.mu.Unlock()
	if n == 0 {
		return 0, 0, log.TopicPartition{}
	}
	s := c.shard(id)
	s.mu.Lock()
	defer s.mu.Unlock()
	if e := s.entries[id]; e != nil && len(e.unmarked()) > 0 {
		unmarked = e.unmarked()[0]
	}
	return n, longest, unmarked
}
