package object

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"sort"

	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/basics/crc32c"
	"github.com/oncelog/oncelog/log/bucket"
)

// Index is the content of an index object. It does not change, and is safe for concurrent use.
//
// All numbers of the object are big-endian:
//
//	magic "OLTI" | version u32 | base i64 | blocks u32 | aborted u32
//	for each block:               size u32 | CRC-32C u32 | next i64 | greatest timestamp i64
//	for each aborted transaction: an entry of Kafka's .txnindex
//
// The version is 1. A block has whole batches, and at most 1 MiB unless a batch is larger. The field next is the offset
// after the block, and the greatest timestamp is -1 if it has none.
type Index struct {
	Info    Info
	Blocks  []Block    // in order, without gaps
	Aborted *index.Txn // all that overlap the segment, including those whose marker is in a later one
}

// Block is a run of whole batches in a data object.
type Block struct {
	Pos, End     int64 // its bytes
	Base, Next   int64 // its offsets
	MaxTimestamp int64 // -1: none
	CRC          uint32
}

const (
	indexMagic   = "OLTI"
	indexVersion = 1
	headerSize   = 24
	blockSize    = 24 // of an entry

	// uncheckedBytesMax is the most that ReadIndex allocates before it knows the size of the object.
	uncheckedBytesMax = 1 << 20
)

// Find returns the number of the block that has an offset of the segment.
func (x *Index) Find(offset int64) int {
	return sort.Search(len(x.Blocks), func(i int) bool { return x.Blocks[i].Next > offset })
}

// Memory returns approximately how many bytes the Index of a segment takes.
func (i *Info) Memory() int64 { return 512 + 3*int64(i.IndexSize) }

// encode returns the index object.
func (x *Index) encode() []byte {
	b := make([]byte, 0, headerSize+blockSize*len(x.Blocks)+index.TxnEntrySize*x.Aborted.Len())
	b = binary.BigEndian.AppendUint32(append(b, indexMagic...), indexVersion)
	b = binary.BigEndian.AppendUint64(b, uint64(x.Info.Base))
	b = binary.BigEndian.AppendUint32(b, uint32(len(x.Blocks)))
	b = binary.BigEndian.AppendUint32(b, uint32(x.Aborted.Len()))
	for _, k := range x.Blocks {
		b = binary.BigEndian.AppendUint32(b, uint32(k.End-k.Pos))
		b = binary.BigEndian.AppendUint32(b, k.CRC)
		b = binary.BigEndian.AppendUint64(b, uint64(k.Next))
		b = binary.BigEndian.AppendUint64(b, uint64(k.MaxTimestamp))
	}
	return x.Aborted.AppendTo(b, 0)
}

// decodeIndex parses an index object, and checks that it describes the segment. The result keeps b.
func decodeIndex(info Info, b []byte) (*Index, error) {
	if len(b) < headerSize || string(b[:4]) != indexMagic {
		return nil, errors.New("it is not the index of a segment")
	}
	if version := binary.BigEndian.Uint32(b[4:]); version != indexVersion {
		return nil, fmt.Errorf("its format %d needs a newer release", version)
	}
	last := Block{Next: int64(binary.BigEndian.Uint64(b[8:]))}
	blocks, aborted := int64(binary.BigEndian.Uint32(b[16:])), int64(binary.BigEndian.Uint32(b[20:]))
	if blocks == 0 || int64(len(b)) != headerSize+blockSize*blocks+index.TxnEntrySize*aborted {
		return nil, fmt.Errorf("%d blocks and %d aborted transactions do not make its %d bytes", blocks, aborted, len(b))
	}
	x := &Index{Info: info, Blocks: make([]Block, blocks)}
	b = b[headerSize:]
	for i := range x.Blocks {
		size := int64(binary.BigEndian.Uint32(b))
		last = Block{Pos: last.End, End: last.End + size, Base: last.Next, CRC: binary.BigEndian.Uint32(b[4:]),
			Next: int64(binary.BigEndian.Uint64(b[8:])), MaxTimestamp: int64(binary.BigEndian.Uint64(b[16:]))}
		if size == 0 || size > math.MaxInt32 || last.Next <= last.Base {
			return nil, fmt.Errorf("block %d has %d bytes for the offsets %d to %d", i, size, last.Base, last.Next-1)
		}
		x.Blocks[i], b = last, b[blockSize:]
	}
	if base := x.Blocks[0].Base; base != info.Base || last.Next != info.Next || last.End != info.Size {
		return nil, fmt.Errorf("it describes %d bytes with the offsets %d to %d, instead of %d bytes with %d to %d",
			last.End, base, last.Next-1, info.Size, info.Base, info.Next-1)
	}
	var err error
	if x.Aborted, err = index.ViewTxn(info.Base, b); err == nil {
		err = x.Aborted.Check()
	}
	return x, err
}

// ReadIndex reads and verifies the index object of a segment.
//
// Errors: ErrDamaged, those of the bucket.
func ReadIndex(ctx context.Context, b bucket.Bucket, info Info) (*Index, error) {
	p := part{bucket: b, name: info.Name + IndexSuffix, size: int64(info.IndexSize), base: info.Base, next: info.Next}
	if info.IndexSize < 0 || info.IndexSize > uncheckedBytesMax {
		if err := p.get(ctx, nil); err != nil {
			return nil, err
		}
	}
	content := make([]byte, info.IndexSize)
	if err := p.get(ctx, content); err != nil {
		return nil, err
	}
	if got := crc32c.Sum(content); got != info.IndexCRC {
		return nil, p.damaged(checksumError(got, info.IndexCRC))
	}
	x, err := decodeIndex(info, content)
	if err != nil {
		return nil, p.damaged(err)
	}
	return x, nil
}
