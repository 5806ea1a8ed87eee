package consume

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The last of eight brokers may have records, so the command must not end before that one has been asked.
func TestShareAnswers_WaitForEveryBroker(t *testing.T) {
	var a shareAnswers
	askAll := func(wantIdle bool) {
		t.Helper()
		for node := range int32(8) {
			a.OnBrokerRead(kgo.BrokerMetadata{NodeID: node}, int16(kmsg.ShareFetch), 0, 0, 0, nil)
		}
		if a.isIdle() != wantIdle {
			t.Fatalf("after the answers %v, idle is not %t", a.counts, wantIdle)
		}
	}
	askAll(false)
	askAll(false)
	askAll(true)
	a.reset()
	askAll(false)
}
