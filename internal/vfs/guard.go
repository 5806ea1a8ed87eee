package vfs

import (
	"cmp"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
)

// Guard returns a file system on which no sync of a file succeeds once another one has failed,
// whichever descriptor or mapping it uses. The kernel reports a failed write-back only once for each open
// file, so a sync can succeed because another one has taken its error. A sync therefore also waits for the
// results of those that ran at the same time.
//
// IsFailedSync recognizes the errors of its syncs, also those of directories.
//
// The failure ends when the file is removed, replaced or opened with O_TRUNC. Otherwise it lasts as long
// as the guard, so each opening of a log or journal takes a new one, and begins with Rewrite. If fsys is
// a guard, the new one takes its place.
func Guard(fsys FS) FS {
	if g, ok := fsys.(*guard); ok {
		fsys = g.FS
	}
	return &guard{FS: fsys, Relieve: func(error) bool { return false }}
}

// BeforeWrites makes a result of Guard call do once, before it first opens a file for writing. do gets the file
// system below the guard. Call BeforeWrites before the guard is used concurrently.
func BeforeWrites(guarded FS, do func(FS)) { guarded.(*guard).beforeWrites = do }

// FailedSyncError is the error of a sync of a file of which another sync has failed.
type FailedSyncError struct{ Cause error }

func (e *FailedSyncError) Error() string {
	return fmt.Sprintf("another sync of the file has failed, so its data may be lost: %v", e.Cause)
}

// Unwrap returns the cause, unless that is a full disk: callers would try again when there is space.
func (e *FailedSyncError) Unwrap() error {
	if IsFull(e.Cause) {
		return nil
	}
	return e.Cause
}

type guard struct {
	Retry // never retries, and passes the optional methods on

	beforeWrites func(FS) // see BeforeWrites; guarded by firstWrite
	firstWrite   sync.Once

	mu     sync.Mutex            // guards states, and their name and users
	states map[string]*syncState // of the files that are open or have failed, by name
}

// syncState is what all descriptors of one file share.
type syncState struct {
	name  string
	users int

	// writing is locked by Rewrite while it replaces pages, and read-locked by every change of the file.
	writing sync.RWMutex

	mu      sync.Mutex // guards all below
	ended   sync.Cond
	begun   uint64   // number of syncs so far
	running []uint64 // their numbers, in order
	failure error
}

// sync makes a sync, and returns nil only if it counts. With wait set, it waits for the syncs that are running
// when its own ends.
func (s *syncState) sync(name string, wait bool, do func() error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.failure == nil {
		if err := s.runLocked(do); err != nil {
			s.failure = cmp.Or(s.failure, err)
			return markSync(err)
		}
	}
	for limit := s.begun; wait && s.failure == nil && len(s.running) > 0 && s.running[0] < limit; {
		s.ended.Wait()
	}
	if s.failure != nil {
		return &fs.PathError{Op: "sync", Path: name, Err: &FailedSyncError{s.failure}}
	}
	return nil
}

// runLocked calls do as a running sync, and releases the lock meanwhile.
func (s *syncState) runLocked(do func() error) error {
	number := s.begun
	s.begun, s.running = s.begun+1, append(s.running, number)
	s.mu.Unlock()
	defer func() {
		s.mu.Lock()
		i := slices.Index(s.running, number)
		s.running = slices.Delete(s.running, i, i+1)
		s.ended.Broadcast()
	}()
	return do()
}

// acquire returns the state of a file. The caller must release it.
func (g *guard) acquire(name string) *syncState {
	name = filepath.Clean(name)
	g.mu.Lock()
	defer g.mu.Unlock()
	s := g.states[name]
	if s == nil {
		s = &syncState{name: name}
		s.ended.L = &s.mu
		if g.states == nil {
			g.states = map[string]*syncState{}
		}
		g.states[name] = s
	}
	s.users++
	return s
}

func (g *guard) release(s *syncState) {
	g.mu.Lock()
	defer g.mu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.users--; s.users == 0 && s.failure == nil && g.states[s.name] == s {
		delete(g.states, s.name)
	}
}

// forget separates a name from its file.
func (g *guard) forget(name string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.states, filepath.Clean(name))
}

// Open implements FS.
func (g *guard) Open(name string) (File, error) {
	f, err := g.FS.Open(name)
	if err != nil {
		return nil, err
	}
	return &guardedFile{FileWrapper: FileWrapper{f}, guard: g, name: name, state: g.acquire(name)}, nil
}

// OpenFile implements FS.
func (g *guard) OpenFile(name string, flag int, perm fs.FileMode) (File, error) {
	if flag&(os.O_WRONLY|os.O_RDWR) != 0 {
		g.firstWrite.Do(g.beginWrites)
	}
	f, err := g.FS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	if flag&os.O_TRUNC != 0 {
		g.forget(name)
	}
	return &guardedFile{FileWrapper: FileWrapper{f}, guard: g, name: name, state: g.acquire(name)}, nil
}

func (g *guard) beginWrites() {
	if do := g.beforeWrites; do != nil {
		g.beforeWrites = nil
		do(g.FS)
	}
}

// SyncDir implements FS.
func (g *guard) SyncDir(name string) error { return markSync(g.FS.SyncDir(name)) }

// Remove implements FS.
func (g *guard) Remove(name string) error {
	err := g.FS.Remove(name)
	if err == nil {
		g.forget(name)
	}
	return err
}

// Rename implements FS.
func (g *guard) Rename(oldname, newname string) error {
	if err := g.FS.Rename(oldname, newname); err != nil {
		return err
	}
	oldname, newname = filepath.Clean(oldname), filepath.Clean(newname)
	g.mu.Lock()
	defer g.mu.Unlock()
	s := g.states[oldname]
	delete(g.states, oldname)
	delete(g.states, newname)
	if s != nil {
		s.name, g.states[newname] = newname, s
	}
	return nil
}

// guardedFile is an open file of a guard.
type guardedFile struct {
	FileWrapper
	guard    *guard
	name     string
	state    *syncState
	overlaps bool // see Overlap
	released sync.Once
}

// SyncErrorsReachAll reports whether a failed write-back fails the next sync of every descriptor that
// was open at the time. Otherwise only one of several concurrent syncs of a file may get the error.
const SyncErrorsReachAll = runtime.GOOS == "linux"

// Overlap lets the syncs of a newly opened file of a Guard return without waiting for other ones. The
// descriptor must be used for one write and its sync at a time. Other syncs of the file may run meanwhile only if
// SyncErrorsReachAll, so that none of them can take the error of that write.
func Overlap(f File) File {
	if g, ok := f.(*guardedFile); ok {
		g.overlaps = true
	}
	return f
}

// Name returns the name that the guard was given, even if the file system below has changed it.
func (f *guardedFile) Name() string { return f.name }

func (f *guardedFile) Sync() error { return f.state.sync(f.name, !f.overlaps, f.File.Sync) }

func (f *guardedFile) Datasync() error { return f.state.sync(f.name, !f.overlaps, f.File.Datasync) }

// StartSync implements the function StartSync. It counts as a sync, because no later one may get its error again.
func (f *guardedFile) StartSync(pos, n int64) error {
	return f.state.sync(f.name, false, func() error { return StartSync(f.File, pos, n) })
}

// SyncRange implements the function SyncRange.
func (f *guardedFile) SyncRange(pos, n int64) error {
	return f.state.sync(f.name, false, func() error { return SyncRange(f.File, pos, n) }) // it promises nothing
}

func (f *guardedFile) WriteAt(p []byte, pos int64) (int, error) {
	f.state.writing.RLock()
	defer f.state.writing.RUnlock()
	return f.File.WriteAt(p, pos)
}

func (f *guardedFile) WriteVAt(bufs [][]byte, pos int64) (int, error) {
	f.state.writing.RLock()
	defer f.state.writing.RUnlock()
	return f.File.WriteVAt(bufs, pos)
}

func (f *guardedFile) Truncate(size int64) error {
	f.state.writing.RLock()
	defer f.state.writing.RUnlock()
	return f.File.Truncate(size)
}

func (f *guardedFile) Allocate(size int64) error {
	f.state.writing.RLock()
	defer f.state.writing.RUnlock()
	return f.File.Allocate(size)
}

func (f *guardedFile) Close() error {
	f.released.Do(func() { f.guard.release(f.state) })
	return f.File.Close()
}

// Map guards the syncs of a writable mapping.
func (f *guardedFile) Map(size int64, writable bool) (Mapping, error) {
	m, err := f.File.Map(size, writable)
	if err != nil || !writable {
		return m, err
	}
	f.guard.mu.Lock()
	defer f.guard.mu.Unlock()
	f.state.users++
	return &guardedMapping{Mapping: m, file: f}, nil
}

// guardedMapping is a writable mapping of a guardedFile, which may be closed.
type guardedMapping struct {
	Mapping
	file     *guardedFile
	released sync.Once
}

func (m *guardedMapping) Sync(pos, n int64) error {
	return m.file.state.sync(m.file.name, true, func() error { return m.Mapping.Sync(pos, n) })
}

func (m *guardedMapping) Close() error {
	m.released.Do(func() { m.file.guard.release(m.file.state) })
	return m.Mapping.Close()
}
