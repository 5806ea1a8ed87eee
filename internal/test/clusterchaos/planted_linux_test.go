//go:build plant

package clusterchaos

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/oncelog/oncelog/internal/test/plant"
)

func init() { setBug = func(name string) { plant.Set(plant.Bug(name)) } }

// TestPlanted: a leader that is cut off and acknowledges alone is found.
func TestPlanted(t *testing.T) {
	plant.Require()
	r := newRun(t)
	r.embed(string(plant.CommittedAlone))
	isolate := fault{"cut off the leader", func(s *scene) { // lost records never reach the consumers, so it does not wait for them
		s.cut(both(s.leader, s.follower, s.third)...)
		s.links.mend()
	}}
	err := r.play(func() {
		for range 3 {
			r.inflict(isolate)
		}
	})
	if !slices.ContainsFunc([]error{errLost, errUnread, errNotLinearizable}, func(want error) bool { return errors.Is(err, want) }) {
		t.Fatalf("the seeded bug %q is not found: %v", plant.CommittedAlone, err)
	}
	r.publish(fmt.Sprintf("\n== %s: the seeded bug %q is found:\n%v\n", t.Name(), plant.CommittedAlone, err))
}
