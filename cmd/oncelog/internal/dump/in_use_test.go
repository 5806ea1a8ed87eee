package dump

import (
	"fmt"
	"strconv"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// TestDump_DirectoryInUse checks that the work of a running store is not taken for damage.
func TestDump_DirectoryInUse(t *testing.T) {
	sample.Slow(t)
	for name, path := range map[string]string{"directory": "data", "partition": "data/t-0"} {
		t.Run(name, func(t *testing.T) {
			clitest.WhileInUse(t, func(t *testing.T, fsys vfs.FS) error {
				if kinds, stderr, err := dumpIn(t, fsys, path); err != nil {
					return fmt.Errorf("%w: %s%v", err, stderr, kinds["damage"])
				}
				return nil
			})
		})
	}
}

// TestDump_DamageInUse damages each of three batches in a directory in use. Only the last one, above
// the recovery point, can be an append in progress.
func TestDump_DamageInUse(t *testing.T) {
	for _, checkpointed := range []bool{false, true} {
		for damaged := range int64(3) {
			t.Run(fmt.Sprintf("checkpointed=%v/batch=%d", checkpointed, damaged), func(t *testing.T) {
				mem, tp := vfs.NewMem(), oncelog.TopicPartition{Topic: "t"}
				s, err := oncelog.Open("d", oncelog.Options{FS: mem, Direct: true, Manual: true, SegmentBytes: 1 << 20})
				if err != nil {
					t.Fatal(err)
				}
				defer s.Close(t.Context())
				err = s.CreateTopic(t.Context(), tp.Topic, oncelog.TopicConfig{})
				for i := 0; i < 3 && err == nil; i++ {
					_, err = s.Append(t.Context(), tp, keyed(t, strconv.Itoa(i)), oncelog.AppendOptions{})
				}
				if err == nil && checkpointed {
					err = s.Close(t.Context())
				}
				if err != nil {
					t.Fatal(err)
				}
				size := int64(len(keyed(t, "0")))
				clitest.Flip(t, mem, "d/t-0/00000000000000000000.log", (damaged+1)*size-3)
				row := "damage"
				if damaged == 2 && !checkpointed {
					row = "tail"
				}
				kinds, _, err := dumpIn(t, clitest.Locked{FS: faultfs.New(mem, faultfs.Plan{})}, "d/t-0")
				if row == "tail" && err != nil || row == "damage" && (err == nil || ui.ExitCode(err) != ui.ExitDamaged) ||
					len(kinds[row]) == 0 || kinds[row][0].Text("pos") != fmt.Sprint(damaged*size) {
					t.Errorf("dump returned %v, want a row %q at byte %d: %v", err, row, damaged*size, kinds[row])
				}
			})
		}
	}
}
