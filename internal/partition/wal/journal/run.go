package journal

import (
	"encoding/binary"

	"github.com/cespare/xxhash/v2"
)

const (
	runMagic        = "oncerun1"
	runHeaderBytes  = 64
	runTrailerBytes = 8
	runFixedBytes   = runHeaderBytes + runTrailerBytes
	// runBytesMax limits the size of a run. In a small journal the limit is a quarter of a
	// half.
	runBytesMax = 8 << 20
	// entryBytesMax limits how much is merged into one entry, since a run ends between two
	// entries.
	entryBytesMax = 1 << 20
)

// runMax returns the largest size of a run, padding included, in a half of this size.
func runMax(halfBytes int64) int64 {
	return max(blockBytes, min(runBytesMax, halfBytes/4)/blockBytes*blockBytes)
}

// padded rounds a size up to whole blocks.
func padded(size int64) int64 { return (size + blockBytes - 1) / blockBytes * blockBytes }

// runHeader is the header of a run.
type runHeader struct {
	session  uint64
	sequence uint64
	chain    uint64 // the checksum that ends the run before
	size     int64  // from the header to the checksum, both included, without padding
	pos      int64  // in the file: a run that was copied to another place is not valid
	frames   uint32
	behind   uint32 // the number of runs before this one that were still in flight when it was encoded
}

// proves reports whether the run was written after the run with this sequence had become durable.
func (h *runHeader) proves(sequence uint64) bool {
	return h.sequence > sequence+uint64(h.behind)
}

func (h *runHeader) put(b []byte) {
	_ = b[runHeaderBytes-1]
	copy(b, runMagic)
	binary.LittleEndian.PutUint64(b[8:], h.session)
	binary.LittleEndian.PutUint64(b[16:], h.sequence)
	binary.LittleEndian.PutUint64(b[24:], h.chain)
	binary.LittleEndian.PutUint64(b[32:], uint64(h.size))
	binary.LittleEndian.PutUint64(b[40:], uint64(h.pos))
	binary.LittleEndian.PutUint32(b[48:], h.frames)
	binary.LittleEndian.PutUint32(b[52:], h.behind)
	binary.LittleEndian.PutUint64(b[56:], xxhash.Sum64(b[:56]))
}

// parseRunHeader decodes the header of a run. It returns false if b has none.
func parseRunHeader(b []byte) (runHeader, bool) {
	if len(b) < runHeaderBytes || string(b[:8]) != runMagic || xxhash.Sum64(b[:56]) != binary.LittleEndian.Uint64(b[56:]) {
		return runHeader{}, false
	}
	return runHeader{
		session:  binary.LittleEndian.Uint64(b[8:]),
		sequence: binary.LittleEndian.Uint64(b[16:]),
		chain:    binary.LittleEndian.Uint64(b[24:]),
		size:     int64(binary.LittleEndian.Uint64(b[32:])),
		pos:      int64(binary.LittleEndian.Uint64(b[40:])),
		frames:   binary.LittleEndian.Uint32(b[48:]),
		behind:   binary.LittleEndian.Uint32(b[52:]),
	}, true
}

// resembles reports whether b, which is not a valid header, was probably the header h before
// it was damaged: of the five fields that are known beforehand, at least four are equal. What
// an earlier pass over the half left has another sequence and another chain.
func (h *runHeader) resembles(b []byte) bool {
	var want [runHeaderBytes]byte
	h.put(want[:])
	same := 0
	for _, pos := range [...]int{0, 8, 16, 24, 40} { // magic, session, sequence, chain, position
		if [8]byte(b[pos:pos+8]) == [8]byte(want[pos:pos+8]) {
			same++
		}
	}
	return same >= 4
}

// fits reports whether the size is possible for the number of frames, and the run ends at or
// before end.
func (h *runHeader) fits(end int64) bool {
	return h.size >= runFixedBytes+int64(h.frames)*frameHeaderBytes && h.size <= end-h.pos
}
