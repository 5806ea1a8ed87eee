package journal

import (
	"encoding/binary"
	"unsafe"

	"github.com/cespare/xxhash/v2"

	"github.com/oncelog/oncelog/internal/basics/overlap"
	"github.com/oncelog/oncelog/internal/vfs"
)

// gatherBufferBytes is the size of the buffer in which a run is gathered, and so of the largest run that is written
// in one piece. Recovery relies on it; see checkEnd.
const gatherBufferBytes = 256 << 10

// newGatherBuffer returns an empty buffer that is aligned for direct writes.
func newGatherBuffer() []byte {
	buffer := make([]byte, gatherBufferBytes+blockBytes)
	skip := -uintptr(unsafe.Pointer(&buffer[0])) % blockBytes
	return buffer[skip:][:0:gatherBufferBytes]
}

// stagedBytesMin is the size up to which a run gains nothing from a huge page. A journal with only such runs takes none.
const stagedBytesMin = 8 << 10

// This does not compile unless a stage has room for all runs in flight.
const _ = uint(len(vfs.Stage{}) - overlap.DepthMax*gatherBufferBytes)

// bufferFor returns the memory in which to gather a run of a size. That is the buffer plain, or for a larger direct
// write a part of one huge page. The disk gets such a write in one piece, instead of one for each 4 KiB. Runs that
// are written at the same time need different parts, which are counted modulo overlap.DepthMax.
func (w *runWriter) bufferFor(size int64, plain []byte, part uint64) []byte {
	if w.direct == nil || size <= stagedBytesMin {
		return plain
	}
	if w.stage == nil {
		w.stage = vfs.TakeStage()
	}
	return w.stage[part%overlap.DepthMax*gatherBufferBytes:][:0:gatherBufferBytes]
}

// fitsBuffer reports whether a run of this size can be gathered.
func fitsBuffer(size int64) bool { return padded(size) <= gatherBufferBytes }

// gather copies a run of a size into a buffer, and returns it with its padding. seal adds what is missing.
func gather(buffer []byte, run []entry, size int64) []byte {
	b := buffer[:padded(size)]
	at := runHeaderBytes
	for i := range run {
		run[i].frame.put(b[at:])
		at += frameHeaderBytes
	}
	for i := range run {
		at += copy(b[at:], run[i].data)
	}
	clear(b[at:])
	return b
}

// seal writes the header and the checksum of a gathered run, and returns the checksum.
func seal(b []byte, h *runHeader) uint64 {
	h.put(b)
	end := h.size - runTrailerBytes
	sum := xxhash.Sum64(b[:end])
	binary.LittleEndian.PutUint64(b[end:], sum)
	return sum
}
