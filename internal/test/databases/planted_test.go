//go:build plant

package databases

import (
	"slices"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/internal/plant"
)

func init() { removeFence = func() { plant.Set("SQL transaction not fenced") } }

// TestPlanted_KillWithoutFence shows that the zombies of TestKill_ClusterWithZombies are real.
func TestPlanted_KillWithoutFence(t *testing.T) {
	const attempts = 20
	found := false
	for attempt := 0; attempt < attempts && !found && !t.Failed(); attempt++ {
		t.Run("attempt", func(t *testing.T) {
			r := newKillRun(t, newPostgres(t, shared), 3, true)
			for range 2 {
				r.pause(r.awaitProgress(nil))
			}
			problems := r.finish()
			t.Log(problems)
			found = slices.ContainsFunc(problems, func(p string) bool { return strings.Contains(p, "in the table, and 0 times in the topic") })
		})
	}
	if !found {
		t.Error("without the fence, the table and the topic are still equal")
	}
}
