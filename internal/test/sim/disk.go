package sim

import (
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/test/rig"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// disk is a rig.Disk on which single operations fail too.
type disk struct {
	*rig.Disk
	rng *rand.Rand

	// deadAt is the file whose sync the crash prevented, or "" if it was another operation.
	deadAt string

	// One planned failure: the first operation of a kind from failAt on.
	failAt     int
	failEffect faultfs.Effect
	failKinds  []faultfs.Kind
	failErr    error
	failed     bool // the planned failure happened
	happened   bool // any failure or crash happened
	happenedAt int  // operation at which it happened
	// tailFailed says that the failure affected the mapped write buffer. Truncations of batches
	// in it then fail until the store is opened again.
	tailFailed bool
	// lostLater says that a write-back has failed in the background, which any later sync may report.
	lostLater bool

	// syncing is the file or directory of the last sync that was not made during another one.
	syncing string

	// broken is the directory whose segments cannot be written, or "".
	broken string

	// swapSyncs, if not 0, is the sync of a directory at which the process dies, counted from when
	// the cleaner renames its first file and swapping is set.
	swapSyncs int
	swapping  bool

	// The pages of a failed sync must leave the cache before they can be written again. A second fault between these
	// steps loses them, so the history goes on as after a power loss. rewriteAt is the operation that follows the last
	// such eviction from a segment, and lostPages says that it has failed.
	rewriteAt int
	lostPages bool

	headers int64 // writes of the journal's header
}

func newDisk(mem *vfs.Mem, rng *rand.Rand, now func() time.Time) *disk {
	d := &disk{rng: rng, failAt: rig.Never, rewriteAt: rig.Never}
	var faults []faultfs.Fault
	for _, effect := range []faultfs.Effect{faultfs.Fail, faultfs.Short, faultfs.Torn, faultfs.Lose, faultfs.LoseLater} {
		faults = append(faults, d.fault(effect, syscall.EIO), d.fault(effect, syscall.ENOSPC))
	}
	d.Disk = rig.NewDisk(mem, rng, now, faults...)
	d.Died, d.Before = d.died, d.before
	mem.OnEvict(d.evicted)
	return d
}

func (d *disk) evicted(name string) {
	if strings.HasSuffix(name, ".log") {
		d.rewriteAt = d.FS.Count()
	}
}

// fault returns the planned failure if it has this effect and error, and otherwise one that
// never happens.
func (d *disk) fault(effect faultfs.Effect, err error) faultfs.Fault {
	return faultfs.Fault{Effect: effect, Err: err, Forever: true, Rand: d.rng, Match: func(op faultfs.Op) bool {
		if d.Dead || d.failed || op.N < d.failAt || d.failEffect != effect || d.failErr != err {
			return false
		}
		if slices.Contains(d.failKinds, op.Kind) {
			return d.hit(op)
		}
		return len(d.failKinds) == 0 && d.hit(op)
	}}
}

func (d *disk) hit(op faultfs.Op) bool {
	d.failed = true
	d.happen(op)
	d.lostLater = d.lostLater || d.failEffect == faultfs.LoseLater
	d.tailFailed = d.tailFailed || strings.Contains(op.Name, "oncelog.tail")
	return true
}

// happen records a failure or a crash at an operation.
func (d *disk) happen(op faultfs.Op) {
	d.happened, d.happenedAt = true, op.N
	if op.N == d.rewriteAt {
		d.Dead, d.lostPages = true, true
	}
}

func (d *disk) died(op faultfs.Op) {
	d.happen(op)
	if op.Kind == faultfs.Sync {
		d.deadAt = op.Name
	}
}

func (d *disk) before(op faultfs.Op) error {
	if err := d.failBroken(op); err != nil {
		return err
	}
	d.countJournal(op)
	if !d.InSync && (op.Kind == faultfs.Sync || op.Kind == faultfs.SyncDir) {
		d.syncing = op.Name
	}
	if op.Kind == faultfs.SyncDir && d.swapping {
		if d.swapSyncs--; d.swapSyncs == 0 {
			d.Die(op)
			return rig.ErrCrashed
		}
	}
	d.swapping = d.swapping || d.swapSyncs > 0 && op.Kind == faultfs.Rename && strings.HasSuffix(op.Name, ".cleaned")
	return nil
}

// countJournal counts how often the header of the journal is written, which is how a half of it
// becomes free.
func (d *disk) countJournal(op faultfs.Op) {
	if op.Kind == faultfs.Write && op.Pos < 2*4096 && strings.HasSuffix(op.Name, wal.JournalFile) {
		d.headers++
	}
}

// crashSoon makes the process die within n operations, sometimes at a sync.
func (d *disk) crashSoon(n int) {
	d.CrashIn(d.rng.IntN(n), d.rng.IntN(2) == 0)
	if d.rng.IntN(3) == 0 {
		d.CrashAtSync(1 + d.rng.IntN(max(n/8, 1)))
	}
}

// failIn plans one failure n operations from now.
func (d *disk) failIn(n int, effect faultfs.Effect, err error, kinds ...faultfs.Kind) {
	d.failAt, d.failEffect, d.failErr, d.failKinds, d.failed = d.FS.Count()+n, effect, err, kinds, false
}

// reportsLoss reports whether an error may be that of an earlier write-back.
func (d *disk) reportsLoss(err error) bool { return d.lostLater && errors.Is(err, syscall.EIO) }

// disarm cancels the planned failure. It reports whether it happened.
func (d *disk) disarm() bool {
	came := d.failed
	d.failAt, d.failed = rig.Never, false
	return came
}

// afterLoss returns the file system as the next life finds it.
func (d *disk) afterLoss(l loss) *vfs.Mem {
	if l == lossPower && d.swapping { // the order of renames and removals matters most there
		return d.Mem.CrashClone(vfs.CrashOptions{Rand: d.rng, KeepUnsynced: 0.5, Dirs: vfs.DirOrderSubset})
	}
	return d.AfterCrash(l == lossPower, false)
}
