package journal

import (
	"encoding/binary"

	"github.com/cespare/xxhash/v2"
)

// Owner is a partition that has frames in a rescue file.
type Owner struct {
	Key
	Frames int
}

// The header of a rescue file lists its owners behind the fields that it shares with a
// journal: their number u32, then for each, as far as there is room, topic 16 B, partition
// u32, number of frames u32. So it is known which partitions a damaged run may concern.
const (
	ownersPos  = headerMagicEnd + 72
	ownerBytes = 24
	ownersMax  = (headerSumPos - ownersPos - 4) / ownerBytes
)

// putOwners writes the owners of the frames into an encoded header.
func putOwners(block []byte, frames []RescueFrame) {
	var owners []Owner
	at := map[Key]int{}
	for i := range frames {
		key := frames[i].Key()
		n, known := at[key]
		if !known {
			n = len(owners)
			at[key], owners = n, append(owners, Owner{Key: key})
		}
		owners[n].Frames++
	}
	binary.LittleEndian.PutUint32(block[ownersPos:], uint32(len(owners)))
	for i, o := range owners[:min(len(owners), ownersMax)] {
		b := block[ownersPos+4+i*ownerBytes:]
		copy(b, o.Topic[:])
		binary.LittleEndian.PutUint32(b[16:], uint32(o.Partition))
		binary.LittleEndian.PutUint32(b[20:], uint32(o.Frames))
	}
	binary.LittleEndian.PutUint64(block[headerSumPos:], xxhash.Sum64(block[:headerSumPos]))
}

// Owners returns the partitions that the rescue file was written with, also those whose frames
// are damaged. all is false if there may be others, because the list is full or the file has
// none.
func (c *Contents) Owners() (owners []Owner, all bool, err error) {
	h, i, err := readHeader(c.file, c.magic)
	if err != nil {
		return nil, false, err
	}
	block := make([]byte, blockBytes)
	if _, err := c.file.ReadAt(block, int64(i)*blockBytes); err != nil {
		return nil, false, err
	}
	n := int(binary.LittleEndian.Uint32(block[ownersPos:]))
	for i := range min(n, ownersMax) {
		b := block[ownersPos+4+i*ownerBytes:]
		owners = append(owners, Owner{Frames: int(binary.LittleEndian.Uint32(b[20:])),
			Topic: [16]byte(b[:16]), Partition: int32(binary.LittleEndian.Uint32(b[16:]))})
	}
	return owners, n <= ownersMax && (n > 0 || h.runs == 0), nil
}
