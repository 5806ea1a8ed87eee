package liveness

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/test/rig"
	"github.com/oncelog/oncelog/internal/tier/membucket"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// shortage is a way in which the disk refuses operations for a while.
type shortage struct {
	name     string
	err      error
	kinds    []faultfs.Kind
	only     func(faultfs.Op) bool // nil: all operations of these kinds
	spared   int                   // the most operations that succeed before the shortage begins
	mayBlock bool                  // appends may wait for its end
}

var (
	opens  = []faultfs.Kind{faultfs.Open, faultfs.SyncDir, faultfs.ReadDir}
	writes = []faultfs.Kind{faultfs.Write, faultfs.Allocate}

	shortages = []shortage{
		{name: "no shortage"},
		{name: "no descriptors", err: syscall.EMFILE, kinds: opens, spared: 16, mayBlock: true},
		{name: "no descriptors", err: syscall.EMFILE, kinds: opens, spared: 100, mayBlock: true},
		{name: "no space", err: syscall.ENOSPC, kinds: writes, spared: 100},
		{name: "no space to allocate", err: syscall.ENOSPC, kinds: []faultfs.Kind{faultfs.Allocate}, spared: 12},
		{name: "no space outside the journal", err: syscall.ENOSPC, kinds: writes, spared: 40,
			only: func(op faultfs.Op) bool { return !isJournal(op) }},
		{name: "no space for the journal's header", err: syscall.ENOSPC, kinds: []faultfs.Kind{faultfs.Write}, spared: 3,
			only: func(op faultfs.Op) bool { return isJournal(op) && op.Pos == 0 }},
		{name: "a failing bucket", err: membucket.ErrInjected, spared: 8},
		{name: "failing segments", err: syscall.EIO, kinds: []faultfs.Kind{faultfs.Write, faultfs.Sync}, spared: 20,
			only: func(op faultfs.Op) bool {
				return strings.Contains(op.Name, dataTopic) && strings.HasSuffix(op.Name, ".log")
			}},
	}
)

func isJournal(op faultfs.Op) bool { return strings.HasSuffix(op.Name, wal.JournalFile) }

// disk is a file system with one shortage at a time.
type disk struct {
	fs     *faultfs.FS
	failed atomic.Bool // something was refused in this round

	mu       sync.Mutex
	shortage shortage
	spared   int // the operations that still succeed
	refusals int // the operations that fail after those
}

func newDisk(seed uint64) *disk {
	mem := vfs.NewMem()
	mem.SetTuning(rig.Tuning(seed))
	d := &disk{}
	d.fs = faultfs.New(mem, faultfs.Plan{Hook: d.before})
	return d
}

// plan chooses the shortage of a round, and describes it.
func (d *disk) plan(rng *rand.Rand) string {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.failed.Store(false)
	d.shortage = pick(rng, shortages...)
	d.spared = rng.IntN(d.shortage.spared+1) >> rng.IntN(3)
	d.refusals = pick(rng, 1+rng.IntN(8), math.MaxInt, math.MaxInt, math.MaxInt)
	return fmt.Sprintf("%s after %d operations, brief: %t", d.shortage.name, d.spared, d.refusals < math.MaxInt)
}

func (d *disk) endShortage() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.shortage = shortage{}
}

func (d *disk) before(op faultfs.Op) error {
	if dawdle(); op.Kind == faultfs.Sync {
		yield(2) // lets callers queue up behind the flush
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	s := &d.shortage
	if !slices.Contains(s.kinds, op.Kind) || s.only != nil && !s.only(op) {
		return nil
	}
	return d.refuseLocked()
}

// beforeRequest is before for the requests to a bucket.
func (d *disk) beforeRequest(membucket.Request) membucket.Fault {
	dawdle()
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.shortage.err != membucket.ErrInjected {
		return membucket.Fault{}
	}
	return membucket.Fault{Err: d.refuseLocked()}
}

// refuseLocked counts an operation that the shortage concerns, and returns its error or nil.
func (d *disk) refuseLocked() error {
	if d.spared--; d.spared >= 0 || -d.spared > d.refusals {
		return nil
	}
	d.failed.Store(true)
	return d.shortage.err
}
