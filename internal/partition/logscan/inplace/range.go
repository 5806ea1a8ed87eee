package inplace

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/segment"
)

// errCompactedDifferently reports that the replica's batches do not fit into a damaged place.
var errCompactedDifferently = fmt.Errorf("%w that is compacted in the same way", ErrUnavailable)

// fingerprint distinguishes a batch from a version of it that a cleaner has rewritten.
type fingerprint struct {
	offset   int64
	checksum uint32
	size     int
}

func fingerprintOf(b batch.Batch) fingerprint { return fingerprint{b.BaseOffset(), b.CRC(), len(b)} }

// restoreRewritten restores the next batches of a segment that a cleaner or an erasure may have rewritten.
func (p *patcher) restoreRewritten(f *file) error {
	if !allZero(p.read(f, batch.HeaderSize)) { // Zeros identify no batch.
		if err := p.restoreIdentified(f); !errors.Is(err, errCompactedDifferently) {
			return err
		}
	}
	return p.restoreRange(f)
}

func allZero(bytes []byte) bool {
	return !slices.ContainsFunc(bytes, func(b byte) bool { return b != 0 })
}

// restoreRange restores batches of which nothing is left, such as those in a zeroed sector. The
// replica's batches between the intact neighbors must fill the place exactly.
func (p *patcher) restoreRange(f *file) error {
	if p.ReplicaCleanedLess { // Its batches could fit by chance, and bring a deleted value back.
		return errCompactedDifferently
	}
	lost, err := p.measureRange(f)
	for err == nil && len(lost) > 0 {
		before := len(lost)
		_, err = p.eachFetched(f, f.next, func(b batch.Batch) (more bool, err error) {
			if fingerprintOf(b) != lost[0] { // The replica has compacted meanwhile.
				return false, errCompactedDifferently
			}
			lost = lost[1:]
			return len(lost) > 0, p.write(f, b)
		})
		if err == nil && len(lost) == before {
			err = errCompactedDifferently
		}
	}
	return err
}

// measureRange returns the replica's batches that fill the file from the next position to an intact
// batch, or to its end. They are all that the replica has between those offsets, so no record that
// is the newest of its key can be left out.
func (p *patcher) measureRange(f *file) (lost []fingerprint, err error) {
	end, next, filled := f.pos, f.next, false
	for !filled {
		before := len(lost)
		_, err := p.eachFetched(f, next, func(b batch.Batch) (more bool, err error) {
			if filled = len(lost) > 0 && f.hasIntactBatch(end, next, b.BaseOffset()); filled {
				return false, nil
			}
			lost, end, next = append(lost, fingerprintOf(b)), end+int64(len(b)), b.NextOffset()
			if end > f.size {
				return false, errCompactedDifferently
			}
			filled = end == f.size && next == f.until
			return !filled, nil
		})
		if err != nil {
			return nil, err
		}
		if !filled && len(lost) == before {
			return nil, errCompactedDifferently
		}
	}
	return lost, nil
}

// hasIntactBatch reports whether an intact batch begins at a position, with a base offset from least to most.
func (f *file) hasIntactBatch(pos, least, most int64) bool {
	var field [8]byte
	if _, err := f.ReadAt(field[:], pos); err != nil { // The damage may continue here.
		return false
	}
	if base := int64(binary.BigEndian.Uint64(field[:])); base < least || base > most {
		return false
	}
	scan := segment.NewScanner(f, pos, f.size, true)
	defer scan.Close()
	return scan.Next()
}
