package raftlog

import (
	"errors"
	"syscall"
	"unsafe"

	"github.com/oncelog/oncelog/internal/vfs"
)

// directBytes is the largest write past the page cache, and the size of a huge page.
const directBytes = 2 << 20

// writer writes into the newest file. Entries are seldom read again, so it passes the page cache
// where the file system allows that: a copy into one buffer costs less than pages of the cache.
type writer struct {
	opened bool
	direct vfs.File // the newest file; nil: writes use the page cache
	buffer []byte
}

// write writes whole blocks into the newest file, and does not sync it.
func (w *writer) write(fsys vfs.FS, f vfs.File, vectors [][]byte, pos int64) error {
	if !w.opened {
		w.opened, w.direct = true, vfs.OpenDirect(fsys, f.Name())
	}
	if w.direct != nil {
		if err := w.writeDirect(vectors, pos); !errors.Is(err, syscall.EINVAL) {
			return err
		}
		err := w.close() // the device has larger blocks
		if w.opened = true; err != nil {
			return err
		}
	}
	_, err := f.WriteVAt(vectors, pos)
	return err
}

func (w *writer) writeDirect(vectors [][]byte, pos int64) error {
	if w.buffer == nil {
		b := make([]byte, 2*directBytes)
		w.buffer = b[-uintptr(unsafe.Pointer(&b[0]))%directBytes:][:directBytes]
		wishHugePage(w.buffer)
	}
	filled := 0
	for _, v := range vectors {
		for len(v) > 0 {
			if filled == directBytes {
				if _, err := w.direct.WriteAt(w.buffer, pos); err != nil {
					return err
				}
				pos, filled = pos+directBytes, 0
			}
			n := copy(w.buffer[filled:], v)
			filled, v = filled+n, v[n:]
		}
	}
	_, err := w.direct.WriteAt(w.buffer[:filled], pos)
	return err
}

// close must be called before another file becomes the newest.
func (w *writer) close() error {
	f := w.direct
	if w.opened, w.direct = false, nil; f == nil {
		return nil
	}
	return f.Close()
}
