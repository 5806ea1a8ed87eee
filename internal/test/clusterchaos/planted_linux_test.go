//go:build plant

package clusterchaos

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/oncelog/oncelog/internal/plant"
)

func init() { setBug = func(name string) { plant.Set(plant.Bug(name)) } }

// TestPlanted: a leader that is cut off and acknowledges alone is found.
func TestPlanted(t *testing.T) {
	r := newRun(t)
	r.embed(string(plant.CommittedAlone))
	err := r.play(slices.Repeat([]fault{isolateLeader}, 3), 0)
	if !slices.ContainsFunc([]error{errLost, errUnread, errNotLinearizable}, func(want error) bool { return errors.Is(err, want) }) {
		t.Fatalf("the seeded bug %q is not found: %v", plant.CommittedAlone, err)
	}
	r.publish(fmt.Sprintf("\n== %s: the seeded bug %q is found:\n%v\n", t.Name(), plant.CommittedAlone, err))
}
