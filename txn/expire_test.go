package txn

import (
	"testing"
	"time"
)

// TestExpiration_FrequentRestarts restarts more often than the coordinator searches for unused ids.
func TestExpiration_FrequentRestarts(t *testing.T) {
	b := newBed(t, Options{Expiration: 2 * time.Hour})
	b.init("x")
	for run := 1; run <= 5; run++ {
		b.sleep(25 * time.Minute)
		isKnown := len(b.c.List(Filter{})) > 0
		if isKnown != (run < 5) {
			t.Fatalf("after %d minutes the id is known: %t", 25*run, isKnown)
		}
		b.crash()
	}
}
