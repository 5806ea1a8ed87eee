// Package faultfs injects faults into a file system. It wraps another file system and
// counts every operation on it, its files and its mappings. A Plan determines which
// operations fail and how, or has a hook that decides before each.
//
// A test of a write path runs it repeatedly with the n-th operation failing, for n = 0,
// 1, 2 …, until no fault occurs:
//
//	for n := 0; ; n++ {
//		mem := vfs.NewMem()
//		fsys := faultfs.New(mem, faultfs.FailNth(n, nil))
//		err := run(fsys)
//		check(mem, err)
//		if !fsys.Fired() {
//			break
//		}
//	}
//
// Accesses to the memory of mappings are not operations, so they cannot fail here; see
// vfs.Mem.FailWindows. All types are as safe for concurrent use as those that they wrap.
package faultfs

import (
	"io"
	"io/fs"
	"sync"

	"github.com/oncelog/oncelog/internal/vfs"
)

// FS is a file system with injected faults.
type FS struct {
	inner vfs.FS

	mu    sync.Mutex // guards all below
	plan  Plan
	seen  []int      // number of matching operations, by fault of the plan
	n     int        // number of operations since the plan was set
	count [kinds]int // the same by kind
	fired int
}

var _ vfs.FullFS = (*FS)(nil)

// New returns a file system that injects the faults of plan into inner.
func New(inner vfs.FS, plan Plan) *FS {
	f := &FS{inner: inner}
	f.SetPlan(plan)
	return f
}

// Inner returns the file system without the faults.
func (f *FS) Inner() vfs.FS { return f.inner }

// SetPlan replaces the plan and resets all counts. Tests use it to inject faults only
// after their setup.
func (f *FS) SetPlan(plan Plan) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.plan = plan
	f.seen = make([]int, len(plan.Faults))
	f.n, f.count, f.fired = 0, [kinds]int{}, 0
}

// Fired reports whether an operation has failed because of a fault or a hook since the
// plan was set.
func (f *FS) Fired() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.fired > 0
}

// Count returns the number of operations of these kinds (none: of all kinds) since the
// plan was set, including failed ones.
func (f *FS) Count(kinds ...Kind) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(kinds) == 0 {
		return f.n
	}
	total := 0
	for _, k := range kinds {
		total += f.count[k]
	}
	return total
}

// before counts op, calls the hook and searches for a matching fault. It returns the
// error that the operation must return. If the fault has another effect than Fail, it
// returns the fault too, and the operation must first have that effect.
func (f *FS) before(op Op) (*Fault, error) {
	f.mu.Lock()
	op.N = f.n
	f.n++
	f.count[op.Kind]++
	hook := f.plan.Hook
	var hit *Fault
	for i := range f.plan.Faults {
		fault := &f.plan.Faults[i]
		if !fault.hits(op) {
			continue
		}
		n := f.seen[i]
		f.seen[i]++
		if hit == nil && (n == fault.N || n > fault.N && fault.Forever) {
			hit = fault
			f.fired++
		}
	}
	f.mu.Unlock()
	if hook != nil {
		if err := hook(op); err != nil {
			f.mu.Lock()
			f.fired++
			f.mu.Unlock()
			return nil, op.error(err)
		}
	}
	if hit != nil {
		return hit, op.error(hit.Err)
	}
	return nil, nil
}

// fail does the same as before for operations without other effects.
func (f *FS) fail(op Op) error {
	_, err := f.before(op)
	return err
}

// Open implements vfs.FS.
func (f *FS) Open(name string) (vfs.File, error) {
	if err := f.fail(Op{Kind: Open, Name: name}); err != nil {
		return nil, err
	}
	inner, err := f.inner.Open(name)
	if err != nil {
		return nil, err
	}
	return &file{fs: f, inner: inner}, nil
}

// OpenFile implements vfs.FS.
func (f *FS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	if err := f.fail(Op{Kind: Open, Name: name, Flag: flag}); err != nil {
		return nil, err
	}
	inner, err := f.inner.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return &file{fs: f, inner: inner}, nil
}

// Remove implements vfs.FS.
func (f *FS) Remove(name string) error {
	if err := f.fail(Op{Kind: Remove, Name: name}); err != nil {
		return err
	}
	return f.inner.Remove(name)
}

// Rename implements vfs.FS.
func (f *FS) Rename(oldname, newname string) error {
	if err := f.fail(Op{Kind: Rename, Name: oldname, To: newname}); err != nil {
		return err
	}
	return f.inner.Rename(oldname, newname)
}

// Mkdir implements vfs.FS.
func (f *FS) Mkdir(name string, perm fs.FileMode) error {
	if err := f.fail(Op{Kind: Mkdir, Name: name}); err != nil {
		return err
	}
	return f.inner.Mkdir(name, perm)
}

// ReadDir implements vfs.FS.
func (f *FS) ReadDir(name string) ([]fs.DirEntry, error) {
	if err := f.fail(Op{Kind: ReadDir, Name: name}); err != nil {
		return nil, err
	}
	return f.inner.ReadDir(name)
}

// Stat implements vfs.FS.
func (f *FS) Stat(name string) (fs.FileInfo, error) {
	if err := f.fail(Op{Kind: Stat, Name: name}); err != nil {
		return nil, err
	}
	return f.inner.Stat(name)
}

// SyncDir implements vfs.FS.
func (f *FS) SyncDir(name string) error {
	fault, err := f.before(Op{Kind: SyncDir, Name: name})
	if err == nil {
		return f.inner.SyncDir(name)
	}
	if mem, ok := f.inner.(interface {
		LoseSyncDir(name string, o vfs.CrashOptions)
	}); ok && fault != nil && fault.Effect == Lose {
		mem.LoseSyncDir(name, fault.lost())
	}
	return err
}

// Lock implements vfs.FS. Releasing a lock never fails.
func (f *FS) Lock(name string) (io.Closer, error) {
	if err := f.fail(Op{Kind: Lock, Name: name}); err != nil {
		return nil, err
	}
	return f.inner.Lock(name)
}

// Place implements vfs.FS. It never fails.
func (f *FS) Place(dir string) (vfs.Place, error) { return f.inner.Place(dir) }

// Space returns that of the inner file system. It never fails by a plan.
func (f *FS) Space(dir string) (free, total int64) { return vfs.Space(f.inner, dir) }

// Holder implements vfs.Holder. It never fails by a plan.
func (f *FS) Holder(name string) string { return vfs.Holder(f.inner, name) }

// Chmod implements vfs.Chmod. It never fails by a plan.
func (f *FS) Chmod(name string, mode fs.FileMode) error { return vfs.Chmod(f.inner, name, mode) }

// Tuning returns that of the inner file system.
func (f *FS) Tuning() vfs.Tuning { return vfs.TuningOf(f.inner) }
