package raftlog

import (
	"errors"
	"os"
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
	// settled is set once it is known whether the file takes direct writes. Direct and buffered writes must
	// not run at the same time, so no write may overlap others before. A failed write clears it.
	settled bool
	idle    []vfs.File // descriptors of the newest file for writes in flight
}

// write writes whole blocks into the newest file, and does not sync it.
func (w *writer) write(fsys vfs.FS, f vfs.File, vectors [][]byte, pos int64) error {
	if !w.opened {
		w.opened, w.direct = true, vfs.OpenDirect(fsys, f.Name())
	}
	if w.direct != nil {
		if err := writeDirect(w.direct, w.stage(), vectors, pos); !errors.Is(err, syscall.EINVAL) {
			// A disk with larger blocks would have refused an odd position.
			w.settled = w.settled || err == nil && pos/blockBytes%2 == 1
			return err
		}
		err := w.close() // the device has larger blocks
		if w.opened = true; err != nil {
			return err
		}
	}
	w.settled = true
	_, err := f.WriteVAt(vectors, pos)
	return err
}

// stage returns the aligned memory for direct writes.
func (w *writer) stage() []byte {
	if w.buffer == nil {
		b := make([]byte, 2*directBytes)
		w.buffer = b[-uintptr(unsafe.Pointer(&b[0]))%directBytes:][:directBytes]
		wishHugePage(w.buffer)
	}
	return w.buffer
}

// writeDirect copies whole blocks through aligned memory into a file that was opened for direct writes.
func writeDirect(f vfs.File, stage []byte, vectors [][]byte, pos int64) error {
	filled := 0
	for _, v := range vectors {
		for len(v) > 0 {
			if filled == len(stage) {
				if _, err := f.WriteAt(stage, pos); err != nil {
					return err
				}
				pos, filled = pos+int64(filled), 0
			}
			n := copy(stage[filled:], v)
			filled, v = filled+n, v[n:]
		}
	}
	_, err := f.WriteAt(stage[:filled], pos)
	return err
}

// lend returns a descriptor of the newest file for one write in flight, or nil if there is none. An
// inline write needs no new descriptor, so a failure to open one is no error.
func (w *writer) lend(fsys vfs.FS, name string) (f vfs.File, direct bool) {
	direct = w.direct != nil
	switch n := len(w.idle); {
	case !w.settled:
	case n > 0:
		f, w.idle = w.idle[n-1], w.idle[:n-1]
	case direct:
		f = vfs.OpenDirect(fsys, name)
	default:
		if opened, err := fsys.OpenFile(name, os.O_WRONLY, 0); err == nil {
			f = opened
		}
	}
	return vfs.Overlap(f), direct
}

// giveBack takes a descriptor back that lend has returned.
func (w *writer) giveBack(f vfs.File) { w.idle = append(w.idle, f) }

// close must be called before another file becomes the newest.
func (w *writer) close() (err error) {
	if w.direct != nil {
		err = closeFile(w.direct)
	}
	for _, f := range w.idle {
		err = errors.Join(err, closeFile(f))
	}
	*w = writer{buffer: w.buffer}
	return err
}
