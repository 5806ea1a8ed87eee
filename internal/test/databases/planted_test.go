//go:build plant

package databases

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/test/plant"
)

func init() { removeFence = func() { plant.Set(plant.SQLUnfenced) } }

// TestPlanted_KillWithoutFence shows that the zombies of TestKill_ClusterWithZombies are real.
func TestPlanted_KillWithoutFence(t *testing.T) {
	plant.Require()
	const attempts = 20
	found := false
	for attempt := 0; attempt < attempts && !found && !t.Failed(); attempt++ {
		t.Run("attempt", func(t *testing.T) {
			r := newKillRun(t, newPostgres(t, shared), 3, true)
			r.fatal = func(reason ...any) { // Open notices the split itself if the row still has the zombie's id.
				if found = strings.Contains(fmt.Sprint(reason...), oncelog.ErrDiverged.Error()); found {
					t.Skip(reason...)
				}
				t.Fatal(reason...)
			}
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
