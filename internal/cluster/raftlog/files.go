package raftlog

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/oncelog/oncelog/internal/basics/invariant"
	"github.com/oncelog/oncelog/internal/vfs"
)

const (
	suffix = ".raft"
	// Files grow from this size, so that a quiet cluster takes little space.
	firstFileBytes = 1 << 20
	// leastFileBytes has room for the header and one small write.
	leastFileBytes = 2 * blockBytes

	// Entries have the hashes of passwords, so only the owner may read them.
	dirMode  = 0o700
	fileMode = 0o600
)

// Begin gives up all entries and files, and begins a log that is empty after the origin. The log must
// be open with another origin, or else Prepare must have succeeded.
func (l *Log) Begin(o Origin) error {
	var others []string // Load ignores the files of another origin, so these can go later
	for _, f := range l.files {
		invariant.Check(f.origin != o, "the log begins again at its own origin")
		others = append(others, f.Name())
	}
	if err := l.Forget(); err != nil {
		return err
	}
	l.unwant(others...)
	l.progress = Progress{o.Index, o.Index}
	_, err := l.nextFile(header{sequence: 1, origin: o, prev: o.ID, progress: l.progress}, leastFileBytes, l.firstSize())
	return err
}

// firstSize returns the size of the first file of a log.
func (l *Log) firstSize() int64 { return min(firstFileBytes, l.fileBytes) }

// Prepare changes the directory of a closed log so that Begin need not. Any goroutine may call it.
func (l *Log) Prepare() error {
	err := l.emptyDir()
	if err == nil {
		err = l.createEnd()
	}
	if err != nil {
		return OrNoRoom(err)
	}
	_, err = l.awaitSpare(leastFileBytes, l.firstSize(), false)
	return err
}

// emptyDir creates the directory, or removes what an earlier log has left in it.
func (l *Log) emptyDir() error {
	if err := l.fsys.Mkdir(l.dir, dirMode); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	if err := l.fsys.SyncDir(filepath.Dir(l.dir)); err != nil {
		return err
	}
	if err := l.fsys.Remove(filepath.Join(l.dir, endName)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return l.removeOthers()
}

// OrNoRoom wraps an error in ErrNoRoom if it reports a full disk or a lack of file descriptors.
func OrNoRoom(err error) error {
	if vfs.IsShortage(vfs.SyncCause(err)) { // After a failed sync, the log continues in another file.
		return fmt.Errorf("%w: %w", ErrNoRoom, err)
	}
	return err
}

// lacksRoom reports whether an error is, or would be wrapped in, ErrNoRoom.
func lacksRoom(err error) bool { return errors.Is(OrNoRoom(err), ErrNoRoom) }

// unlessNoRoom returns the error of a step that the log can do without on a full disk.
func unlessNoRoom(err error) error {
	if lacksRoom(err) {
		return nil
	}
	return err
}

// closeFile closes a file of which all that counts is synced. Some file systems report a full disk here.
func closeFile(f vfs.File) error { return unlessNoRoom(f.Close()) }

// names lists the files in the directory.
func (l *Log) names() (names []string, err error) {
	entries, err := l.fsys.ReadDir(l.dir)
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), suffix) {
			names = append(names, filepath.Join(l.dir, e.Name()))
		}
	}
	return names, err
}

// MakePrivate takes the access to an existing log away from other users. Release 0.3.0 gave it to them.
func (l *Log) MakePrivate() error {
	names, err := l.names()
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, name := range append(slices.DeleteFunc(names, isLink), l.dir) {
		err = errors.Join(err, vfs.MakePrivate(l.fsys, name))
	}
	return err
}

// uses reports whether a file is part of the log, or belongs to Supply or Tidy.
func (l *Log) uses(name string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.supply.owns(name) || slices.Contains(l.trash.unwanted, name) ||
		slices.ContainsFunc(l.files, func(f *file) bool { return f.Name() == name }) ||
		slices.ContainsFunc(l.links, func(k *link) bool { return k.name == name })
}

// removeOthers removes the files that the log does not use.
func (l *Log) removeOthers() error {
	names, err := l.names()
	for _, name := range names {
		if l.uses(name) {
			continue
		}
		if e := l.fsys.Remove(name); !errors.Is(e, fs.ErrNotExist) { // Tidy may have been faster
			err = errors.Join(err, e)
		}
	}
	return errors.Join(err, l.fsys.SyncDir(l.dir))
}

// nextFile makes a file of at least need bytes the newest one, and if possible one of want bytes. Its header alone
// places it in the log, so that costs no change of the directory. If the disk has no room for the header, the file
// becomes the newest one too; see unstored.
func (l *Log) nextFile(h header, need, want int64) (*file, error) {
	l.checkIdle()
	if err := l.writer.close(); err != nil {
		return nil, err
	}
	if err := l.removeRetired(); err != nil {
		return nil, err
	}
	f, size, err := l.takeUsed(need, max(need, want))
	if f == nil && err == nil {
		f, size, err = l.takeSpare(need, want)
	}
	if err != nil {
		return nil, OrNoRoom(err)
	}
	h.size = size
	var salt [4]byte
	_, _ = rand.Read(salt[:]) // it never fails
	h.salt = binary.BigEndian.Uint32(salt[:])
	err = writeHeader(f, h)
	if lacksRoom(err) {
		l.unstored = &unstored{bytes: h.encode()}
	} else if err != nil {
		// The log is not usable any more. As after a crash, Load rewrites a whole header or removes the file.
		return nil, errors.Join(err, f.Close())
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	next := &file{File: f, header: h, end: blockBytes, before: l.volumeLocked(h.prev.Index), abandoned: err != nil}
	if len(l.files) == 0 {
		l.base = h.prev
	}
	l.truncateCacheLocked(h.prev.Index)
	l.files, l.last, l.marked = append(l.files, next), h.prev, true
	return next, OrNoRoom(err)
}

// reusableFile returns the oldest file if it can be written again, or nil.
func (l *Log) reusableFile() *file {
	if l.HasRetired() || !l.trimmed(1) {
		return nil
	}
	return l.files[0]
}

// takeUsed takes the oldest file out of the log if that is trimmed, and returns it with its size. It gives the
// file up instead, and returns nil, if it has less than need bytes, or less than want bytes and a spare one has them.
func (l *Log) takeUsed(need, want int64) (vfs.File, int64, error) {
	if l.reusableFile() == nil {
		return nil, 0, nil
	}
	f := l.takeTrimmed()
	size, err := f.Size() // Load accepts an old file that has lost its unused end.
	size = min(size-size%blockBytes, f.size)
	// The syncs of an abandoned file may have failed.
	if err != nil || f.abandoned || l.isFilling(f) || size < need || size < want && l.hasSpare(want) {
		return nil, 0, errors.Join(err, l.giveUp(f))
	}
	return f.File, size, nil
}

// grownSize returns the size of the file that follows a full one.
func (l *Log) grownSize(full *file) int64 { return min(4*full.size, l.sizeMax()) }

// planNext orders the file that follows the newest one, unless an old one will do.
func (l *Log) planNext(newest *file) {
	want := l.grownSize(newest)
	if f := l.reusableFile(); f == nil || f.abandoned || f.size < want {
		l.orderAhead(want)
	}
}

// writeHeader makes a header durable. The size that it names must be durable already.
func writeHeader(f vfs.File, h header) error {
	if _, err := f.WriteAt(h.encode(), 0); err != nil {
		return err
	}
	return f.Datasync()
}

// start returns the entry before the first one that a list of files has.
func start(files []*file) ID {
	first := files[0].prev
	for _, f := range files {
		if f.prev.Index <= first.Index {
			first = f.prev
		}
	}
	return first
}

// trimmed reports whether none of the n oldest files has an entry that is needed.
func (l *Log) trimmed(n int) bool {
	files := l.storedFiles()
	return n < len(files) && start(files[n:]).Index <= l.reusable
}

// takeTrimmed takes the oldest file out of the log, if it is trimmed.
func (l *Log) takeTrimmed() *file {
	if !l.trimmed(1) {
		return nil
	}
	defer l.releasePins()
	l.mu.Lock()
	defer l.mu.Unlock()
	f := l.files[0]
	f.isGone.Store(true)
	l.files = slices.Delete(l.files, 0, 1)
	if first := start(l.files); first.Index > l.base.Index {
		l.base = first
	}
	return f
}

// Trim gives up the entries up to an index. Their files stay readable until they are used again, as
// far as they take at most spareBytes; the others are left to Tidy.
func (l *Log) Trim(upTo uint64, spareBytes int64) error {
	l.reusable = min(upTo, l.storedApplied())
	l.unpinTrimmed()
	if err := l.removeRetired(); err != nil {
		return err
	}
	for n := 0; l.trimmed(n + 1); n++ {
		spareBytes -= l.files[n].size
	}
	for spareBytes < 0 {
		f := l.takeTrimmed()
		if err := l.giveUp(f); err != nil {
			return err
		}
		spareBytes += f.size
	}
	return nil
}

// PrepareRetire reports whether Retire can run without waiting for Supply. If not, it orders a file, and must be
// called again later. It returns ErrNoRoom if that order has failed.
func (l *Log) PrepareRetire() (bool, error) { return l.pollSpare(leastFileBytes, l.retiredSize()) }

// retiredSize returns the size of the file with which Retire continues.
func (l *Log) retiredSize() int64 {
	f := l.files[len(l.files)-1]
	return min(f.size, max(4*f.end, firstFileBytes), l.sizeMax())
}

// Retire continues the log in a file that was never used. The files so far are deleted once they are trimmed,
// so that none of their bytes stays on the disk.
func (l *Log) Retire() error {
	f := l.files[len(l.files)-1]
	fresh := l.fresh
	l.fresh = f.sequence + 1
	_, err := l.roll(l.last, blockBytes, l.retiredSize())
	if err != nil {
		l.fresh = fresh
	}
	return err
}

// HasRetired reports whether a file that Retire has given up is still part of the log.
func (l *Log) HasRetired() bool { return len(l.files) > 0 && l.files[0].sequence < l.fresh }

// removeRetired gives up the files that are retired and trimmed.
func (l *Log) removeRetired() (err error) {
	for err == nil && l.HasRetired() && l.trimmed(1) {
		err = l.giveUp(l.takeTrimmed())
	}
	return err
}

// Discard makes the entries up to an index unreadable at once, because a copy of the store will replace them. Their
// files stay until Trim gives them up.
func (l *Log) Discard(upTo uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if term, ok := l.termLocked(upTo); ok {
		l.base = ID{upTo, term}
	}
}
