package catalog

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log"
)

// TestAlterTopic_LevelOfFailedPartition checks that the level of a topic cannot change while
// one of its partitions has failed. At another level, Reopen would cut what was acknowledged.
func TestAlterTopic_LevelOfFailedPartition(t *testing.T) {
	if *direct {
		t.Skip("nothing is written back")
	}
	fsys := faultfs.New(newMem(t), faultfs.Plan{})
	c := mustOpen(t, on(fsys))
	defer mustClose(t, c)
	mustCreate(t, c, "a", TopicConfig{Durability: log.DurabilityOS})
	tp := at("a", 0)
	mustAppend(t, c, tp, "1", "2")
	l, err := c.Partition(tp)
	if err != nil {
		t.Fatal(err)
	}
	fsys.SetPlan(faultfs.Plan{Faults: []faultfs.Fault{{Kinds: []faultfs.Kind{faultfs.Write}, Match: func(op faultfs.Op) bool { return strings.HasSuffix(op.Name, ".log") }}}})
	if err := owner.Inside(l).Unseat(); !errors.Is(err, log.ErrLatched) {
		t.Fatalf("write back: %v", err)
	}
	fsync := TopicConfig{Durability: log.DurabilityFsync}
	if err := c.AlterTopic(t.Context(), "a", fsync); !errors.Is(err, log.ErrLatched) {
		t.Errorf("alter the level of a latched partition: %v", err)
	}
	if err := c.Reopen(t.Context(), tp); err != nil {
		t.Fatal(err)
	}
	if err := c.AlterTopic(t.Context(), "a", fsync); err != nil {
		t.Fatal(err)
	}
	mustAppend(t, c, tp, "3")
	if got := values(t, c, tp); !slices.Equal(got, []string{"1", "2", "3"}) {
		t.Errorf("got %q", got)
	}
}
