package log

import (
	"sync"
	"testing"

	"github.com/oncelog/oncelog/internal/partition/loghost"
)

// TestRoom_EndsWhileItRunsOut begins and ends shortages concurrently. The channel of Short must be closed
// exactly during a shortage.
func TestRoom_EndsWhileItRunsOut(t *testing.T) {
	var r loghost.Room
	r.Keep(struct{ loghost.Keeper }{})
	for range 100 {
		var group sync.WaitGroup
		for _, change := range []func(){r.RunOut, r.End, r.RunOut, r.End} {
			group.Go(func() {
				for range 5000 {
					change()
				}
			})
		}
		group.Wait()
		closed := false
		select {
		case <-r.Short():
			closed = true
		default:
		}
		if closed != r.IsShort() {
			t.Fatalf("the channel is closed: %t, but there is a shortage: %t", closed, r.IsShort())
		}
	}
}
