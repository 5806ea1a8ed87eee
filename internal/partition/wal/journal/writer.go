package journal

import (
	"encoding/binary"
	"errors"
	"syscall"

	"github.com/cespare/xxhash/v2"

	"github.com/oncelog/oncelog/internal/vfs"
)

const (
	// gatherBytesMax is the length from which a piece is passed to the system call as a buffer
	// of its own. Shorter pieces are copied into a common one.
	gatherBytesMax = 4 << 10
	// vectorsMax is the largest number of buffers in one system call.
	vectorsMax = 1024
)

var zeroBlock [blockBytes]byte

// runWriter writes runs one after the other, with few system calls. It allocates nothing after
// its first runs. It keeps the pieces that it is given until flush.
type runWriter struct {
	// Set by newRunWriter.
	file vfs.File

	// direct is the same file for writes past the page cache, or nil. They spare a copy, and the
	// search of the sync for dirty pages. It takes the runs that fit into buffer.
	direct vfs.File
	stage  *vfs.Stage // nil until bufferFor needs it

	pos     int64 // where the next bytes go
	hash    xxhash.Digest
	buffer  []byte   // copies of short pieces; never grown
	open    int      // from here on, buffer is neither in vectors nor hashed
	vectors [][]byte // not yet written
}

func newRunWriter(file vfs.File) *runWriter {
	return &runWriter{file: file, buffer: newGatherBuffer(), vectors: make([][]byte, 0, vectorsMax)}
}

// begin starts a run at the position in its header.
func (w *runWriter) begin(h *runHeader) error {
	w.pos = h.pos
	w.hash.Reset()
	w.vectors, w.buffer, w.open = w.vectors[:0], w.buffer[:0], 0 // the last run may not have been finished
	b, err := w.room(runHeaderBytes)
	if err == nil {
		h.put(b)
	}
	return err
}

// frame writes the header of a frame.
func (w *runWriter) frame(f *Frame) error {
	b, err := w.room(frameHeaderBytes)
	if err == nil {
		f.put(b)
	}
	return err
}

// add writes a piece of data, which must not change before flush.
func (w *runWriter) add(p []byte) error {
	if len(p) < gatherBytesMax {
		b, err := w.room(len(p))
		copy(b, p)
		return err
	}
	w.close()
	if len(w.vectors) >= vectorsMax-1 { // leaves one for the piece after it
		if err := w.flush(); err != nil {
			return err
		}
	}
	w.hash.Write(p)
	w.vectors = append(w.vectors, p)
	return nil
}

// end writes the checksum and the padding, and returns the checksum.
func (w *runWriter) end(h *runHeader) (sum uint64, err error) {
	w.close()
	sum = w.hash.Sum64()
	b, err := w.room(runTrailerBytes)
	if err != nil {
		return 0, err
	}
	binary.LittleEndian.PutUint64(b, sum)
	return sum, w.add(zeroBlock[:padded(h.size)-h.size])
}

// sendDirect writes a gathered run past the page cache, or through it if the device refuses that.
func (w *runWriter) sendDirect(run []byte, pos int64) error {
	_, err := w.direct.WriteAt(run, pos)
	if !errors.Is(err, syscall.EINVAL) {
		return noRoom(err)
	}
	if err := w.closeDirect(); err != nil { // the device has larger blocks
		return err
	}
	_, err = w.file.WriteAt(run, pos)
	return noRoom(err)
}

// closeDirect makes all later runs go through the page cache.
func (w *runWriter) closeDirect() error {
	f := w.direct
	if w.direct = nil; f == nil {
		return nil
	}
	return f.Close()
}

// release gives the stage back, and closes the descriptor for direct writes. No run is being written.
func (w *runWriter) release() error {
	if w.stage != nil {
		w.stage.Release()
		w.stage = nil
	}
	return w.closeDirect()
}

// room returns n bytes of the common buffer, to be filled by the caller. They must fit into it.
func (w *runWriter) room(n int) ([]byte, error) {
	if len(w.buffer)+n > cap(w.buffer) {
		if err := w.flush(); err != nil {
			return nil, err
		}
	}
	at := len(w.buffer)
	w.buffer = w.buffer[:at+n]
	return w.buffer[at:], nil
}

// close turns the short pieces gathered so far into one vector.
func (w *runWriter) close() {
	if p := w.buffer[w.open:]; len(p) > 0 {
		w.hash.Write(p)
		w.vectors = append(w.vectors, p)
		w.open = len(w.buffer)
	}
}

// flush writes everything to the file. Afterwards the caller may reuse the pieces.
func (w *runWriter) flush() error {
	w.close()
	var err error
	if len(w.vectors) > 0 {
		var n int
		n, err = w.file.WriteVAt(w.vectors, w.pos)
		w.pos += int64(n)
		err = noRoom(err)
	}
	clear(w.vectors)
	w.vectors, w.buffer, w.open = w.vectors[:0], w.buffer[:0], 0
	return err
}
