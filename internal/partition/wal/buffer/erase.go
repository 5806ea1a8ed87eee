package buffer

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog/internal/vfs"
)

// Erase overwrites with zeros what the slots had before the call. A free slot keeps its batches
// until later ones overwrite them, which an idle store never does.
//
// Erase clears the free slots itself. A slot that is in use is cleared when it is released, so
// release must close and write back the chunks of all buffers. A slot that stays in use for the next
// recovery is not cleared; call Erase again after Reclaim. The kernel writes the zeros to the disk
// like any other change of the file.
//
// It returns the error of release, or vfs.ErrFault if a slot cannot be written.
func (s *Slots) Erase(release func() error) error {
	s.warmers.Wait() // they take free slots for a moment
	s.mu.Lock()
	for _, sl := range s.all {
		sl.erasable = true
	}
	s.mu.Unlock()
	// The free slots come first: a chunk that takes one after release has returned might keep it for long.
	if err := s.eraseUnused(); err != nil {
		return err
	}
	if err := release(); err != nil {
		return err
	}
	return s.eraseUnused() // those that could not be cleared when they were released
}

// eraseUnused clears the free slots that are erasable, one at a time.
func (s *Slots) eraseUnused() error {
	for {
		sl, err := s.takeErasable()
		if sl == nil {
			return err
		}
		err = sl.erase()
		s.mu.Lock()
		sl.erasable = err != nil
		s.unused = append(s.unused, sl)
		s.warming--
		s.mu.Unlock()
		s.freed.Notify()
		_ = s.release() // as in recycle
		if err != nil {
			return err
		}
	}
}

// takeErasable takes a free slot that is erasable, or returns nil. The slots keep their order if the
// caller appends each of them to the free ones again.
func (s *Slots) takeErasable() (*slot, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.IndexFunc(s.unused, func(sl *slot) bool { return sl.erasable })
	if s.closed || i < 0 {
		return nil, nil
	}
	sl := s.unused[i]
	// After a crash, a slot that is not marked free and lacks its batches would count as damaged.
	if sl.missed != missedNone {
		if err := sl.tryFree(); err != nil {
			return nil, fmt.Errorf("free slot %d of %s: %w", sl.number, FileName, err)
		}
	}
	s.unused = slices.Delete(s.unused, i, i+1)
	s.warming++
	s.refs.Add(1)
	return sl, nil
}

var zeroPage [pageBytes]byte

// erase clears the batches and descriptors of a free slot that no reader uses. It does not write to
// pages that are zero already, because the kernel would then write them to the disk.
func (s *slot) erase() (err error) {
	defer vfs.CatchFault(vfs.ExpectFault(), &err)
	for page := range slices.Chunk(s.area, pageBytes) {
		if !bytes.Equal(page, zeroPage[:]) {
			clear(page)
		}
	}
	return nil
}
