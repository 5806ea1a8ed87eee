package catalog

import (
	"path/filepath"
	"testing"

	"github.com/oncelog/oncelog/internal/partition/wal"
)

// TestErase_RescueFile deletes the topics whose records wait in the rescue file, one after the other.
func TestErase_RescueFile(t *testing.T) {
	if *direct {
		t.Skip("without a journal there is no rescue file")
	}
	mem := heldBack(t)
	for _, name := range []string{"a-0", "b-0"} { // so that the rescue file stays
		if err := mem.Rename(filepath.Join(dataDir, name), filepath.Join(dataDir, name+".away")); err != nil {
			t.Fatal(err)
		}
	}
	o := on(mem)
	o.Manual = true
	c := mustOpen(t, o)
	a, b := c.keyOf(at("a", 0)), c.keyOf(at("b", 0))
	for _, step := range []struct {
		deleted    string
		hasA, hasB bool
	}{{"", true, true}, {"a", false, true}, {"b", false, false}} {
		if step.deleted != "" {
			before := c.Removals()
			if err := c.DeleteTopic(t.Context(), step.deleted); err != nil || c.Removals() <= before {
				t.Fatalf("the deletion does not count as a removal: %v", err)
			}
		}
		c.Erase(t.Context())
		r, err := wal.ReadRecovery(mem, dataDir, wal.State{}, true)
		if err != nil {
			t.Fatal(err)
		}
		if r.IsRescued(a) != step.hasA || r.IsRescued(b) != step.hasB {
			t.Errorf("after the deletion of %q the rescue file has a: %v, b: %v", step.deleted, r.IsRescued(a), r.IsRescued(b))
		}
	}
}
