package txnsim

import (
	"errors"
	"math/rand/v2"
	"time"

	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// errCrashed is returned by every operation after the process died.
var errCrashed = errors.New("txnsim: crashed")

// never is the number of an operation that is not reached.
const never = int(^uint(0) >> 1)

// disk is a simulated machine. It dies at a given operation, and lets other clients act during
// syncs.
type disk struct {
	mem        *vfs.Mem
	fs         *faultfs.FS
	rng        *rand.Rand
	crashAt    int
	onSync     bool // die at the first sync from crashAt on, where a crash does the most harm
	dead       bool
	died       func() // called when the process dies
	duringSync func() // called at every sync, before it takes place
	inSync     bool
}

func newDisk(mem *vfs.Mem, rng *rand.Rand, now func() time.Time) *disk {
	d := &disk{mem: mem, rng: rng, crashAt: never}
	mem.SetClock(now)
	d.fs = faultfs.New(mem, faultfs.Plan{Hook: d.hook})
	return d
}

// hook is called before every operation.
func (d *disk) hook(op faultfs.Op) error {
	sync := op.Kind == faultfs.Sync || op.Kind == faultfs.SyncDir
	if !d.dead && op.N >= d.crashAt && (sync || !d.onSync) {
		d.die()
	}
	if !d.dead && sync && d.duringSync != nil && !d.inSync {
		d.inSync = true
		d.duringSync()
		d.inSync = false
	}
	if d.dead {
		return errCrashed
	}
	return nil
}

func (d *disk) die() {
	d.dead = true
	d.died()
}

// crashSoon makes the process die within n operations.
func (d *disk) crashSoon(n int) {
	d.crashAt, d.onSync = d.fs.Count()+d.rng.IntN(n), d.rng.IntN(3) == 0
}

// afterCrash returns the file system as the next life finds it. With bare set, a power loss
// more often keeps nothing that was not synced.
func (d *disk) afterCrash(power, bare bool) *vfs.Mem {
	if !power {
		return d.mem.KillClone()
	}
	keep := [...]float64{vfs.KeepNone, vfs.KeepAll, 0.5, 0.2, 0.8}[d.rng.IntN(5)]
	if bare && d.rng.IntN(2) == 0 {
		keep = vfs.KeepNone
	}
	return d.mem.CrashClone(vfs.CrashOptions{Rand: d.rng, KeepUnsynced: keep, Tear: d.rng.IntN(2) == 0})
}
