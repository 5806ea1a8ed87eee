//go:build plant

package kill

import (
	"errors"
	"testing"

	"github.com/oncelog/oncelog/internal/test/plant"
)

// TestPlanted_FailedJournal checks that kills reveal a Reopen that replays a failed journal.
func TestPlanted_FailedJournal(t *testing.T) {
	plant.Require()
	const kills = 100
	err := killFailedJournals(t, kills, plant.FailedJournalReplayed)
	if !errors.Is(err, errTorn) {
		t.Fatalf("got %v in %d kills, want a torn transaction", err, kills)
	}
	t.Logf("found %v", err)
}
