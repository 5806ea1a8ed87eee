package vfs

import (
	"errors"
	"io"
	"io/fs"
	"slices"
	"syscall"
)

// This file has the rule that the page cache proves nothing about a file whose sync may have failed.
//
// A failed write-back marks its pages as clean, so they must be written again. That is not enough on
// ext4 in Linux 6.12: the pages remember their blocks as written although the extent is still
// unwritten. Every later write to them succeeds, and so does its sync, but the file reads as zeros
// once they have left the cache. Only dropping such stale pages, or a direct write, ends that.
//
// The rule holds for files of every type. cached.go finds the page cache behind a wrapper.

var errPagesStay = errors.New("pages stay in the cache")

type blockState uint8

const (
	blocksWritten   blockState = iota // so none of their pages is stale
	blocksUnwritten                   // some are allocated, and read as zeros on the device
	blocksUnknown
)

// sectionBytes is the unit in which stale pages are replaced. Linux caches a file in aligned pieces of up to
// this size, and drops a piece only as a whole.
const sectionBytes = stageBytes

// MayBeStale reports whether writing the bytes [pos, pos+n) of a file and syncing them may not be
// enough after a failed sync, so that Rewrite is needed. That is true for every file of an unknown type.
func MayBeStale(f File, pos, n int64) bool {
	cache := cacheOf(f)
	return n > 0 && (cache == nil || cache.blockState(pos, n) != blocksWritten)
}

// ErrNotStored reports that a write and its sync have succeeded, but the device does not have the bytes.
var ErrNotStored = errors.New("an earlier sync has failed, and the kernel does not store these bytes; " +
	"stop the programs that have the file mapped, or mount the file system again")

// Rewrite makes the writes that write makes to its argument durable, even if an earlier process or
// an earlier opening has failed to sync the file. Call it before another copy of the bytes is given up.
// f must be open for reading and writing, and name must be its name in fsys.
//
// If the device may lack some of the bytes after their sync, Rewrite calls write a second time, and replaces
// the stale pages. Other writes to the file may run meanwhile only through the Guard that opened f.
//
// On ext4 and XFS, FIEMAP reports whether the blocks are written. An extent is also unwritten while its pages
// are dirty, and a volatile overlay or a sandbox skips syncs. So Rewrite makes the kernel write those pages
// before it believes that answer.
func Rewrite(fsys FS, name string, f File, write func(File) error) error {
	return withCache(fsys, name, f, func(c *cachedFile) error {
		if c.shifted { // the positions of the writes say nothing about the pages
			if err := c.renewAll(); err != nil {
				return err
			}
		}
		first := &recordingFile{File: f}
		if err := write(first); err != nil {
			return err
		}
		if err := f.Datasync(); err != nil {
			return err
		}
		if c.shifted {
			return nil
		}
		if err := c.findShift(); err != nil { // an empty file may have got its header only now
			return err
		}
		if c.shifted {
			return c.renewAll()
		}
		if !slices.ContainsFunc(first.written, c.mayBeStale) {
			return nil
		}
		if err := write(&renewingFile{File: f, cached: c, renewed: map[int64]bool{}}); err != nil {
			return err
		}
		return f.Datasync()
	})
}

// RewriteBytes calls Rewrite for one write.
func RewriteBytes(fsys FS, name string, f File, p []byte, pos int64) error {
	return Rewrite(fsys, name, f, func(f File) error {
		_, err := f.WriteAt(p, pos)
		return err
	})
}

// TakeOldError keeps the next sync of a file from failing because of a write-back that failed under an earlier
// opening. Linux keeps such an error until a sync has reported it, even after the disk has been repaired.
//
// The error adds nothing to what a recovery knows, because it must assume that another program has taken one. But
// it may be the only sign of a loss to a running writer. So call TakeOldError only with the lock of the directory,
// and before this opening writes the file or opens a descriptor that it will sync.
//
// If the file cannot be reached, the error stays, which is safe. A file that is opened with O_TRUNC needs no call.
func TakeOldError(fsys FS, name string) {
	f, err := fsys.Open(name)
	if err != nil {
		return
	}
	defer f.Close()
	_ = withCache(fsys, name, f, func(c *cachedFile) error {
		c.cache.takeOldError()
		return nil
	})
}

// DropStale removes the stale pages of a file, so that later writes into its unused space reach the device.
// Call it before a file of an earlier process is used again, after Rewrite has stored what is still needed:
// whatever only the cache has may be gone afterwards. The arguments are those of Rewrite.
func DropStale(fsys FS, name string, f File) error {
	return withCache(fsys, name, f, func(c *cachedFile) error {
		size, err := c.file.Size()
		for pos := int64(0); err == nil && c.mayBeStale(span{pos, size - pos}); pos += sectionBytes {
			if c.mayBeStale(span{pos, min(sectionBytes, size-pos)}) && c.cache.evict(pos, sectionBytes) != nil {
				err = c.renew(nil, pos)
			}
		}
		return err
	})
}

// DropCache drops the clean pages of a file as far as the kernel allows, so that reads show what the device
// has. It is for bytes that no later opening would rewrite, after their sync has failed. The arguments are
// those of Rewrite.
func DropCache(fsys FS, name string, f File) error {
	return withCache(fsys, name, f, func(c *cachedFile) error {
		size, err := c.file.Size()
		if err != nil || size == 0 {
			return err
		}
		if c.cache.evict(0, (size+sectionBytes-1)/sectionBytes*sectionBytes) != errNoCache {
			return nil
		}
		// A direct write drops the pages too, whether it succeeds or not.
		for pos := int64(0); pos < size; pos += sectionBytes {
			err = errors.Join(err, c.withSection(pos, func(s *section) error {
				_, err := s.writeDirect()
				return err
			}))
		}
		return err
	})
}

type span struct{ pos, n int64 }

// recordingFile records the ranges that WriteAt writes.
type recordingFile struct {
	File
	written []span
}

func (f *recordingFile) WriteAt(p []byte, pos int64) (int, error) {
	if last := len(f.written) - 1; last >= 0 && f.written[last].pos+f.written[last].n == pos {
		f.written[last].n += int64(len(p))
	} else {
		f.written = append(f.written, span{pos, int64(len(p))})
	}
	return f.File.WriteAt(p, pos)
}

// DataEnd implements the function DataEnd.
func (f *recordingFile) DataEnd(size int64) int64 { return DataEnd(f.File, size) }

// renewingFile renews each section in which WriteAt may meet a stale page.
type renewingFile struct {
	File
	cached  *cachedFile
	renewed map[int64]bool // by the number of the section
}

func (f *renewingFile) WriteAt(p []byte, pos int64) (done int, err error) {
	for done < len(p) {
		at := pos + int64(done)
		part := p[done:min(len(p), done+sectionBytes-int(at%sectionBytes))]
		if section := at / sectionBytes; !f.renewed[section] && f.cached.mayBeStale(span{at, int64(len(part))}) {
			f.renewed[section], err = true, f.cached.renew(part, at)
		} else {
			_, err = f.File.WriteAt(part, at)
		}
		if err != nil {
			return done, err
		}
		done += len(part)
	}
	return done, nil
}

// mayBeStale reports whether a range of the file may have stale pages.
func (c *cachedFile) mayBeStale(s span) bool {
	return s.n > 0 && c.cache.blockState(s.pos, s.n) != blocksWritten
}

// renewAll renews each section of the file that has data and may have stale pages.
func (c *cachedFile) renewAll() error {
	size, err := c.file.Size()
	if err != nil {
		return err
	}
	end := DataEnd(c.file, size)
	for pos := int64(0); err == nil && pos < end; pos += sectionBytes {
		if c.mayBeStale(span{pos, min(sectionBytes, end-pos)}) {
			err = c.renew(nil, pos)
		}
	}
	return err
}

// renew stores the whole section of the file in which p lies, with p at pos, and leaves no stale page in it.
// It keeps the rest of the section too, because the cache may have the only copy of that.
func (c *cachedFile) renew(p []byte, pos int64) error {
	return c.withSection(pos, func(s *section) error {
		start := int(pos - s.pos)
		end := start + copy(s.stage[start:], p)
		s.n = max(s.n, end)
		return s.store()
	})
}

// withSection reads the section in which pos lies, and keeps other writes out until use has returned.
func (c *cachedFile) withSection(pos int64, use func(*section) error) (err error) {
	s := &section{cachedFile: c, pos: pos - pos%sectionBytes, stage: TakeStage()}
	defer s.stage.Release()
	c.writing.Lock()
	defer c.writing.Unlock()
	s.n, err = c.file.ReadAt(s.stage[:], s.pos)
	if err != nil && err != io.EOF {
		return err
	}
	clear(s.stage[s.n:])
	return use(s)
}

// section is a section of a file, with its content in memory. Nothing else writes to the file.
type section struct {
	*cachedFile
	pos   int64
	stage *Stage
	n     int // bytes of the file in the stage
}

func (s *section) store() error {
	if err := s.sync(); err != nil { // dirty pages cannot be dropped
		return err
	}
	evictErr := s.cache.evict(s.pos, sectionBytes)
	direct, directErr := false, error(nil)
	if evictErr != nil {
		direct, directErr = s.writeDirect()
	}
	if evictErr == errNoCache && directErr == nil {
		directErr = s.checkDirect(direct)
	}
	// This also follows a direct write, which may have dropped the pages and then failed.
	_, err := s.file.WriteAt(s.stage[:s.n], s.pos)
	if err = errors.Join(directErr, err); err == nil {
		err = s.sync()
	}
	if err != nil {
		return err
	}
	// Without an answer of the file system, new pages are the only proof. A system that cannot drop pages
	// either will never give one, and must still be able to recover.
	mapped := evictErr == errPagesStay && !direct
	if state := s.cache.blockState(s.pos, int64(s.n)); state == blocksUnwritten || state == blocksUnknown && mapped {
		return &fs.PathError{Op: "rewrite", Path: s.name, Err: ErrNotStored}
	}
	return nil
}

// checkDirect warns unless the section of an unknown file was really written past the cache. A wrapper that
// drops the flag gives itself away by accepting a write that is not aligned.
func (s *section) checkDirect(written bool) error {
	if s.n == 0 || warned.Load() {
		return nil
	}
	if !written {
		warnUnprotected(s.name)
		return nil
	}
	direct, err := s.openDirect()
	if direct == nil {
		return err
	}
	_, err = direct.WriteAt(s.stage[:1], s.pos)
	if err == nil {
		warnUnprotected(s.name)
	} else if errors.Is(err, syscall.EINVAL) {
		err = nil
	}
	return errors.Join(err, direct.Close())
}

// writeDirect writes the section past the page cache, which drops even its mapped pages. It returns false
// without an error if the file takes no direct writes.
func (s *section) writeDirect() (written bool, err error) {
	direct, err := s.openDirect()
	if direct == nil {
		return false, err
	}
	padded := (s.n + DirectAlign - 1) / DirectAlign * DirectAlign
	_, err = direct.WriteAt(s.stage[:padded], s.pos)
	if errors.Is(err, syscall.EINVAL) { // the device has larger blocks, or a wrapper has moved the bytes
		return false, direct.Close()
	}
	if padded > s.n { // the file ends in this section
		err = errors.Join(err, s.file.Truncate(s.pos+int64(s.n)))
	}
	return true, errors.Join(err, direct.Close())
}
