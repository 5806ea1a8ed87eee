package consume

import (
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// idleAnswers is the number of responses without records after which a broker has nothing more. Kafka
// returns none while it loads the state of a partition.
const idleAnswers = 3

// shareAnswers counts each broker's responses to ShareFetch since the last record.
type shareAnswers struct {
	mu     sync.Mutex
	counts map[int32]int
}

// OnBrokerRead counts a response.
func (a *shareAnswers) OnBrokerRead(b kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, err error) {
	if key != int16(kmsg.ShareFetch) || err != nil {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.counts == nil {
		a.counts = map[int32]int{}
	}
	a.counts[b.NodeID]++
}

// reset forgets the responses so far.
func (a *shareAnswers) reset() {
	a.mu.Lock()
	defer a.mu.Unlock()
	clear(a.counts)
}

// isIdle reports whether the group has nothing more. The client asks the brokers round-robin, so all of them
// have been asked when one has answered several times.
func (a *shareAnswers) isIdle() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, n := range a.counts {
		if n >= idleAnswers {
			return true
		}
	}
	return false
}
