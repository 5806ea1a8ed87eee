// Package rig has what the simulators share: a disk that crashes, the model of a SQL database, and
// the runner of their histories.
package rig

import (
	"errors"
	"math"
	"math/rand/v2"
	"time"

	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// ErrCrashed is returned by every operation after the process died.
var ErrCrashed = errors.New("rig: crashed")

// Never is the number of an operation that is not reached.
const Never = math.MaxInt

// Disk is a simulated machine. It dies at a given operation, and lets other work run during
// syncs. It is for one goroutine.
type Disk struct {
	Mem *vfs.Mem
	FS  *faultfs.FS // Mem, with the crash and the faults
	rng *rand.Rand

	CrashAt int  // operation at which the process dies
	Syncs   int  // if not 0: it dies at this sync of a file from CrashAt on, where a crash does the most harm
	tear    bool // if the process dies at a write, some of its sectors are written
	Dead    bool
	InSync  bool // DuringSync is running

	// These may be nil.
	Died       func(faultfs.Op)       // called with the operation at which the process dies
	Before     func(faultfs.Op) error // called before every operation of the living process, and may fail it
	DuringSync func()                 // called at every sync, before it takes place
}

// NewDisk returns a disk with the files of mem.
func NewDisk(mem *vfs.Mem, rng *rand.Rand, now func() time.Time, faults ...faultfs.Fault) *Disk {
	d := &Disk{Mem: mem, rng: rng, CrashAt: Never}
	mem.SetClock(now)
	torn := faultfs.Fault{
		Kinds: []faultfs.Kind{faultfs.Write}, Effect: faultfs.Torn, Forever: true, Err: ErrCrashed, Rand: rng,
		Match: func(op faultfs.Op) bool { return d.tear && !d.Dead && op.N == d.CrashAt },
	}
	d.FS = faultfs.New(mem, faultfs.Plan{Hook: d.hook, Faults: append([]faultfs.Fault{torn}, faults...)})
	return d
}

// hook is called before every operation.
func (d *Disk) hook(op faultfs.Op) error {
	if d.Dead {
		return ErrCrashed
	}
	if d.dies(op) {
		if d.Die(op); d.tear && op.Kind == faultfs.Write && op.N == d.CrashAt {
			return nil // the fault writes a part of it
		}
		return ErrCrashed
	}
	if d.Before != nil {
		if err := d.Before(op); err != nil {
			return err
		}
	}
	if d.DuringSync != nil && !d.InSync && (op.Kind == faultfs.Sync || op.Kind == faultfs.SyncDir) {
		d.InSync = true
		d.DuringSync()
		d.InSync = false
		if d.Dead { // the process died meanwhile: this operation does not happen either
			return ErrCrashed
		}
	}
	return nil
}

// dies reports whether the process dies at the operation.
func (d *Disk) dies(op faultfs.Op) bool {
	if op.N < d.CrashAt || d.Syncs > 0 && op.Kind != faultfs.Sync {
		return false
	}
	d.Syncs--
	return d.Syncs <= 0
}

// Die ends the process at an operation, or between two if that is the zero value.
func (d *Disk) Die(op faultfs.Op) {
	if d.Dead = true; d.Died != nil {
		d.Died(op)
	}
}

// CrashIn makes the process die n operations from now.
func (d *Disk) CrashIn(n int, tear bool) { d.CrashAt, d.tear, d.Syncs = d.FS.Count()+n, tear, 0 }

// CrashAtSync makes the process die at the nth sync of a file from now.
func (d *Disk) CrashAtSync(n int) { d.CrashAt, d.tear, d.Syncs = d.FS.Count(), false, n }

// AfterCrash returns the file system as the next life finds it, after a power loss or the death
// of the process. With bare set, a power loss more often keeps nothing that was not synced.
func (d *Disk) AfterCrash(power, bare bool) *vfs.Mem {
	if !power {
		return d.Mem.KillClone()
	}
	keep := [...]float64{vfs.KeepNone, vfs.KeepAll, 0.5, 0.2, 0.8}[d.rng.IntN(5)]
	if bare && d.rng.IntN(2) == 0 {
		keep = vfs.KeepNone
	}
	return d.Mem.CrashClone(vfs.CrashOptions{Rand: d.rng, KeepUnsynced: keep, Tear: d.rng.IntN(2) == 0})
}
