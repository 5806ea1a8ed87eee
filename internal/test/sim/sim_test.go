package sim

import (
	"flag"
	"testing"

	"github.com/oncelog/oncelog/internal/test/rig"
	"github.com/oncelog/oncelog/internal/test/sample"
)

var runner = rig.NewRunner(flag.CommandLine, "sim", Run, (*Counts).add)

func init() {
	rig.PortionFlag(flag.CommandLine)
	rig.OverlapFlag(flag.CommandLine)
}

func TestHistories(t *testing.T) {
	fixed, random := sample.Size[int64](1000, 200), sample.Size[int64](2000, 200)
	if sample.IsRace {
		fixed, random = 50, 100
	}
	if testing.Short() {
		fixed, random = 30, 10
	}
	runner.Test(t, fixed, random)
}

func TestHistories_CloseTheWindow(t *testing.T) {
	sample.Slow(t)
	const seeds = 2000
	var seed uint64
	total, v := runner.RunAll(func() (uint64, bool) {
		seed++
		for rig.WindowBytes(seed) == 0 {
			seed++
		}
		return seed, seed <= seeds
	}, "")
	if v != nil {
		t.Fatalf("seed %d: %s", v.Seed, v.What)
	}
	t.Logf("%+v", total.Window)
	if c := total.Window; c.NoSpace == 0 || c.FailedJournal == 0 || c.AtClose == 0 {
		t.Errorf("the histories miss a situation with a closed window: %+v", c)
	}
}

// In this history, the disk is too full to cut the byte with which a log rewrites its length, and the log then rolls.
func TestHistories_LengthNotRestored(t *testing.T) {
	if v := runner.Replay(10149); v != nil {
		t.Fatal(v.What)
	}
}

// In this history, the only segment of a log is lost, and all its records below the recovery point were deleted.
func TestHistories_LostSegmentAbovePoint(t *testing.T) {
	if v := runner.Replay(8318815437503674018); v != nil {
		t.Fatal(v.What)
	}
}

// In this history, a killed process leaves the temporary file of the manifest with an error that no sync has reported.
func TestHistories_TemporaryFileWithOldError(t *testing.T) {
	if v := runner.Replay(710672504464998420); v != nil {
		t.Fatal(v.What)
	}
}

// In this history, a segment has such an error, and a wrapper hides the identity of the files.
func TestHistories_OpaqueFileWithOldError(t *testing.T) {
	if v := runner.Replay(6472121009635610133); v != nil {
		t.Fatal(v.What)
	}
}

// In these histories, the clock goes back by eight days, a segment gets only records that were stamped before that start,
// and the clock then goes forward by 400 days.
func TestHistories_StampedBeforeWrongClock(t *testing.T) {
	for _, seed := range []uint64{13110461572799996567, 15010529926394044704} {
		if v := runner.Replay(seed); v != nil {
			t.Error(v)
		}
	}
}

// In this history, a sync of a partition with os durability loses its pages, and the process is killed. If an earlier
// segment is then lost, the refused partition shows records that a power loss takes.
func TestHistories_RefusedAfterFailedSync(t *testing.T) {
	if v := runner.Replay(17807364179775913183); v != nil {
		t.Fatal(v.What)
	}
}

// In this history, a deleted record is damaged, which only a startup after a crash reads.
func TestHistories_DamageAmongDeletedRecords(t *testing.T) {
	if v := runner.Replay(11353722631087198336); v != nil {
		t.Fatal(v.What)
	}
}

// A truncation leaves the entry that sealing has added to the time index. A start after a kill must not keep it.
func TestHistories_StaleLastTimeEntry(t *testing.T) {
	if v := runner.Replay(11507567699733934823); v != nil {
		t.Fatal(v.What)
	}
}

// A start after a kill has left the file of leader epochs out, and retention then deletes all batches.
func TestHistories_EpochsLeftByRecovery(t *testing.T) {
	if v := runner.Replay(8495488569747132264); v != nil {
		t.Fatal(v.What)
	}
}

// The first run cannot write its clock file and is killed before a checkpoint. The clock is then set forward.
func TestHistories_FirstRunWithoutClockFile(t *testing.T) {
	if v := runner.Replay(8411165072748459459); v != nil {
		t.Fatal(v.What)
	}
}
