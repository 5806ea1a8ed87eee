package vfs

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
)

// cachedFile is an open file together with the means to replace its stale pages. withCache takes the
// first of these ways that works:
//
//  1. The file has the methods of pageCache, or lies in the module's own wrappers of a file that has them.
//  2. A program's Unwrap methods or the result of Stat lead to a file of the machine or of a Mem; see
//     underlying.go. That file answers the questions about the cache, and the bytes still pass through the
//     wrapper. If the wrapper stores them at other positions, as one with a header does, the sections of the
//     underlying file are renewed as they are.
//  3. Nothing is known, so every page counts as stale, and direct writes through the wrapper replace them all.
//     If the wrapper spoils those too, stale pages stay, and only Renew helps.
//
// Direct writes alone would be simpler, but a wrapper can drop their flag or misalign them, and they make
// every start write the whole journal.
type cachedFile struct {
	name    string
	cache   pageCache
	file    File         // has the positions of cache, and does not lock writing
	sync    func() error // of the caller's file, so that its Guard sees a failure
	writing *sync.RWMutex
	under   File // the underlying file of the second way, or nil
	shifted bool // the positions of the caller's file differ from those of cache
	// openDirect opens file for direct writes. It returns nil without an error if it takes none.
	openDirect func() (File, error)
}

// withCache calls use with the cache of f, which has a name in fsys.
func withCache(fsys FS, name string, f File, use func(*cachedFile) error) error {
	c := &cachedFile{name: name, cache: cacheOf(f), file: f, sync: f.Datasync, writing: new(sync.RWMutex)}
	if g, ok := f.(*guardedFile); ok {
		fsys = g.guard.FS
		c.file = g.File
		c.writing = &g.state.writing
	}
	if c.cache != nil {
		c.openDirect = func() (File, error) { return OpenDirect(fsys, name), nil }
		return use(c)
	}
	c.openDirect = func() (File, error) { return tryDirect(fsys, name) }
	if under := unwrapAll(c.file); under != nil {
		return c.withUnderlying(under, use)
	}
	under, err := openUnderlying(fsys, name, c.file)
	if err != nil {
		return err
	}
	if under == nil {
		c.cache = unknownCacheIn(fsys, filepath.Dir(name))
		return use(c)
	}
	return errors.Join(c.withUnderlying(under, use), under.Close())
}

// withUnderlying calls use with the cache of the underlying file.
func (c *cachedFile) withUnderlying(under File, use func(*cachedFile) error) error {
	c.under = under
	c.cache = cacheOf(under)
	if err := c.findShift(); err != nil {
		return err
	}
	return use(c)
}

// findShift compares the length with that of the underlying file, to find out whether the positions are the same.
func (c *cachedFile) findShift() error {
	if c.under == nil {
		return nil
	}
	c.writing.Lock()
	defer c.writing.Unlock()
	size, err := c.file.Size()
	if err != nil {
		return err
	}
	underSize, err := c.under.Size()
	if err != nil {
		return err
	}
	if size != underSize {
		c.shifted = true
		c.file = c.under
		c.openDirect = func() (File, error) { return nil, nil }
	}
	return nil
}

// cacheOf returns the page cache of a file, or nil if the file or one of its wrappers is of an unknown type.
func cacheOf(f File) pageCache {
	for {
		switch inner := f.(type) {
		case pageCache:
			return inner
		case ownWrapper:
			f = inner.Unwrap()
		default:
			return nil
		}
	}
}

// maxWrappers ends a chain of Unwrap methods that runs in a circle.
const maxWrappers = 100

// unwrapAll follows any Unwrap methods to a file with a page cache. It returns nil if they lead to none.
func unwrapAll(f File) File {
	for range maxWrappers {
		switch inner := f.(type) {
		case pageCache:
			return f
		case unwrapper:
			f = inner.Unwrap()
		default:
			return nil
		}
	}
	return nil
}

// unknownCache is a page cache that cannot be reached. Its value is the state of all its blocks.
type unknownCache blockState

var errNoCache = errors.New("the page cache of the file cannot be reached")

// unknownCacheIn returns the cache of the unknown files of a directory. Stale pages are known only on Linux, and
// not on a file system that gives every written page a new block.
func unknownCacheIn(fsys FS, dir string) pageCache {
	p, err := fsys.Place(dir)
	simulated := err == nil && p.Name == "memory"
	copies := err == nil && p.Copies
	if simulated || (machineHasDirect && !copies) {
		return unknownCache(blocksUnknown)
	}
	return unknownCache(blocksWritten)
}

func (c unknownCache) blockState(_, _ int64) blockState { return blockState(c) }

func (unknownCache) evict(_, _ int64) error { return errNoCache }

func (unknownCache) takeOldError() {}

// warned is set by the first call of warnUnprotected.
var warned atomic.Bool

// warnUnprotected logs, once in a process, that the stale pages of a file cannot be replaced. An error would
// stop every recovery on such a wrapper, because nothing shows whether a sync has failed. Renew protects
// the segments if there is space, but not the files of a journal or a Raft log.
func warnUnprotected(name string) {
	if warned.Swap(true) {
		return
	}
	slog.Warn("oncelog: the wrapped file system neither identifies its files nor takes direct writes, "+
		"so recovery has to copy whole segments, and cannot protect other files or a full disk after a failed sync; "+
		"let Stat pass on the method Sys, as the documentation of oncelog.FS describes", "file", name)
}

// tryDirect opens a file for direct writes, whatever its file system claims to be. It returns nil without an
// error if the flag is refused. Any other error of the system is returned, because it may not last.
func tryDirect(fsys FS, name string) (File, error) {
	f, err := fsys.OpenFile(name, os.O_RDWR|directFlag, 0)
	if err == nil {
		return f, nil
	}
	errno, isErrno := errors.AsType[syscall.Errno](err)
	if !isErrno || errno == syscall.EINVAL || errno.Is(errors.ErrUnsupported) || errno.Is(os.ErrPermission) {
		return nil, nil
	}
	return nil, err
}
