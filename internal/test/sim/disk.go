package sim

import (
	"errors"
	"math/rand/v2"
	"strings"
	"syscall"
	"time"

	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/internal/wal"
)

// errCrashed is returned by every operation after the process died.
var errCrashed = errors.New("sim: crashed")

// never is the number of an operation that is not reached.
const never = int(^uint(0) >> 1)

// disk is a simulated machine. It dies, or fails, at a given operation, and lets other
// operations of the store run during syncs.
type disk struct {
	mem *vfs.Mem
	fs  *faultfs.FS
	rng *rand.Rand

	crashAt int  // operation at which the process dies
	syncs   int  // if not 0: it dies at this sync after crashAt, where a crash does the most harm
	tear    bool // if the process dies at a write, some of its sectors are written
	dead    bool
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

	// broken is the directory whose segments cannot be written, or "".
	broken string

	headers int64 // writes of the journal's header

	// duringSync is called at every sync, before it takes place.
	duringSync func()
	inSync     bool
}

func newDisk(mem *vfs.Mem, rng *rand.Rand, now func() int64) *disk {
	d := &disk{mem: mem, rng: rng, crashAt: never, failAt: never}
	mem.SetClock(func() time.Time { return time.UnixMilli(now()) })
	plan := faultfs.Plan{Hook: d.hook}
	plan.Faults = append(plan.Faults, faultfs.Fault{
		Kinds: []faultfs.Kind{faultfs.Write}, Effect: faultfs.Torn, Forever: true, Err: errCrashed, Rand: rng,
		Match: func(op faultfs.Op) bool { return d.tear && !d.dead && op.N == d.crashAt },
	})
	for _, effect := range []faultfs.Effect{faultfs.Fail, faultfs.Short, faultfs.Torn, faultfs.Lose} {
		plan.Faults = append(plan.Faults, d.fault(effect, syscall.EIO), d.fault(effect, syscall.ENOSPC))
	}
	d.fs = faultfs.New(mem, plan)
	return d
}

// fault returns the planned failure if it has this effect and error, and otherwise one that
// never happens.
func (d *disk) fault(effect faultfs.Effect, err error) faultfs.Fault {
	return faultfs.Fault{Effect: effect, Err: err, Forever: true, Rand: d.rng, Match: func(op faultfs.Op) bool {
		if d.dead || d.failed || op.N < d.failAt || d.failEffect != effect || d.failErr != err {
			return false
		}
		for _, k := range d.failKinds {
			if k == op.Kind {
				return d.hit(op)
			}
		}
		return len(d.failKinds) == 0 && d.hit(op)
	}}
}

func (d *disk) hit(op faultfs.Op) bool {
	d.failed, d.happened, d.happenedAt = true, true, op.N
	d.tailFailed = d.tailFailed || strings.Contains(op.Name, "oncelog.tail")
	return true
}

// hook is called before every operation.
func (d *disk) hook(op faultfs.Op) error {
	if d.dead {
		return errCrashed
	}
	if d.dies(op) {
		d.dead, d.happened, d.happenedAt = true, true, op.N
		if op.Kind == faultfs.Sync {
			d.deadAt = op.Name
		}
		if d.tear && op.Kind == faultfs.Write && op.N == d.crashAt {
			return nil // the fault writes a part of it
		}
		return errCrashed
	}
	if err := d.failBroken(op); err != nil {
		return err
	}
	d.countJournal(op)
	if d.duringSync != nil && !d.inSync && (op.Kind == faultfs.Sync || op.Kind == faultfs.SyncDir) {
		d.inSync = true
		d.duringSync()
		d.inSync = false
		if d.dead { // the process died meanwhile: this operation does not happen either
			return errCrashed
		}
	}
	return nil
}

// dies reports whether the process dies at the operation.
func (d *disk) dies(op faultfs.Op) bool {
	if op.N < d.crashAt || d.syncs > 0 && op.Kind != faultfs.Sync {
		return false
	}
	d.syncs--
	return d.syncs <= 0
}

// countJournal counts how often the header of the journal is written, which is how a half of it
// becomes free.
func (d *disk) countJournal(op faultfs.Op) {
	if op.Kind == faultfs.Write && op.Pos < 2*4096 && strings.HasSuffix(op.Name, wal.JournalFile) {
		d.headers++
	}
}

// crashIn makes the process die n operations from now.
func (d *disk) crashIn(n int, tear bool) { d.crashAt, d.tear, d.syncs = d.fs.Count()+n, tear, 0 }

// crashSoon makes the process die within n operations, sometimes at a sync.
func (d *disk) crashSoon(n int) {
	d.crashIn(d.rng.IntN(n), d.rng.IntN(2) == 0)
	if d.rng.IntN(3) == 0 {
		d.crashAt, d.syncs, d.tear = d.fs.Count(), 1+d.rng.IntN(max(n/8, 1)), false
	}
}

// failIn plans one failure n operations from now.
func (d *disk) failIn(n int, effect faultfs.Effect, err error, kinds ...faultfs.Kind) {
	d.failAt, d.failEffect, d.failErr, d.failKinds, d.failed = d.fs.Count()+n, effect, err, kinds, false
}

// disarm cancels the planned failure. It reports whether it happened.
func (d *disk) disarm() bool {
	came := d.failed
	d.failAt, d.failed = never, false
	return came
}

// afterLoss returns the file system as the next life finds it.
func (d *disk) afterLoss(l loss) *vfs.Mem {
	if l != lossPower {
		return d.mem.KillClone()
	}
	keep := [...]float64{vfs.KeepNone, vfs.KeepAll, 0.5, 0.2, 0.8}[d.rng.IntN(5)]
	return d.mem.CrashClone(vfs.CrashOptions{Rand: d.rng, KeepUnsynced: keep, Tear: d.rng.IntN(2) == 0})
}
