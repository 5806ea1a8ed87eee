package vfs

import (
	"errors"
	"os"
	"path/filepath"
	"sync"
	"syscall"
)

// cachedFile is an open file together with the means to replace its stale pages. withCache takes the
// first of these ways that works:
//
//  1. The file has the methods of pageCache, or a chain of Unwrap methods leads to one that has them.
//  2. The result of Stat identifies a file of the machine or of a Mem; see underlying.go. That file answers
//     the questions about the cache, and the bytes still pass through the wrapper. If the wrapper stores
//     them at other positions, as one with a header does, the sections of the underlying file are renewed
//     as they are.
//  3. Nothing is known, so every page counts as stale, and direct writes through the wrapper replace them all.
//
// Direct writes alone would be simpler, but a wrapper can drop their flag or misalign them, and they make
// every start write the whole journal.
type cachedFile struct {
	name    string
	cache   pageCache
	file    File         // has the positions of cache, and does not lock writing
	sync    func() error // of the caller's file, so that its Guard sees a failure
	writing *sync.RWMutex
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
	under := openUnderlying(fsys, name, c.file)
	if under == nil {
		c.cache = unknownCacheIn(fsys, filepath.Dir(name))
		return use(c)
	}
	err := c.adopt(under)
	if err == nil {
		err = use(c)
	}
	return errors.Join(err, under.Close())
}

// adopt takes the cache of the underlying file, and compares the lengths to find out whether the positions are the same.
func (c *cachedFile) adopt(under File) error {
	c.writing.Lock()
	defer c.writing.Unlock()
	size, err := c.file.Size()
	if err != nil {
		return err
	}
	underSize, err := under.Size()
	if err != nil {
		return err
	}
	c.cache = cacheOf(under)
	if size != underSize {
		c.shifted = true
		c.file = under
		c.openDirect = func() (File, error) { return nil, nil }
	}
	return nil
}

// cacheOf returns the page cache of a file, or nil if the file is of an unknown type.
func cacheOf(f File) pageCache {
	for {
		switch inner := f.(type) {
		case pageCache:
			return inner
		case unwrapper:
			f = inner.Unwrap()
		default:
			return nil
		}
	}
}

// unknownCache is a page cache that cannot be reached. Its value is the state of all its blocks.
type unknownCache blockState

var errNoCache = errors.New("vfs: the page cache of the file cannot be reached")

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
