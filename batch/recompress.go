package batch

import (
	"encoding/binary"
	"fmt"
)

// compressorBytes is about the memory of a compressor of gzip or lz4. Those of zstd are shared by all callers.
const compressorBytes = 1 << 20

// Recompress returns a new batch with the header and the records of b, compressed with the codec c. Compress
// describes level. b may be any bytes. Recompress checks the size, the checksum and the header of b as Validate does,
// and the result must not exceed SizeMax either. It does not check the records, so call Validate on the result.
// Budget is charged for all memory, including the memory of the result.
//
// Recompress returns the same errors as Validate.
func (r *Rules) Recompress(b Batch, c Codec, level int) (Batch, error) {
	var h Header
	if len(b) >= HeaderSize {
		h.Decode(b)
	}
	if err := r.checkOutside(b, &h); err != nil {
		return nil, err
	}
	records := []byte(b[HeaderSize:])
	if h.Codec() != CodecNone {
		unpacked, err := unpack(buffer{}, records, h.Codec(), r.DecompressedMax, r.Budget)
		defer unpacked.release()
		if err != nil {
			return nil, err
		}
		records = unpacked.B
	}
	if c != CodecNone {
		room := len(records) + len(records)/4 + 1<<10 // no codec needs more
		if err := r.take(room + compressorBytes); err != nil {
			return nil, err
		}
		packed := building.get(len(records))
		if cap(packed.B) < room {
			packed = packed.enlarged(room)
		}
		packed.room = room
		var err error
		packed.B, err = Compress(packed.B[:0], records, c, level)
		defer packed.release()
		if err != nil {
			return nil, err
		}
		records = packed.B
	}
	return r.withRecords(b, records, c)
}

// withRecords returns a batch with the header of b and other bytes behind it.
func (r *Rules) withRecords(b Batch, records []byte, c Codec) (Batch, error) {
	size := HeaderSize + len(records)
	if size > r.sizeMax() {
		return nil, &FormatError{Pos: posLength, Reason: fmt.Sprintf("%d bytes with the compression %v, at most %d are allowed", size, c, r.sizeMax()), Err: ErrTooLarge}
	}
	if err := r.take(size); err != nil {
		return nil, err
	}
	made := append(append(make(Batch, 0, size), b[:HeaderSize]...), records...)
	made[posAttributes+1] = made[posAttributes+1]&^attrCodec | byte(c)
	binary.BigEndian.PutUint32(made[posLength:], uint32(size-OverheadSize))
	binary.BigEndian.PutUint32(made[posCRC:], CRC(made))
	return made, nil
}

func (r *Rules) take(bytes int) error {
	if r.Budget == nil {
		return nil
	}
	return r.Budget.Take(bytes)
}
