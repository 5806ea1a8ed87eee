package object

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"sync"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/basics/crc32c"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/log/bucket"
)

// Source is a segment to upload.
type Source struct {
	Name       string
	Base, Next int64 // every offset in [Base, Next) must be in a batch
	Batches    io.ReaderAt
	Size       int64
	// Aborted has every aborted transaction that overlaps the offsets, by the offset of its marker.
	// The list is final only if Next is not above the last stable offset.
	Aborted []index.AbortedTxn
	// BlockBytes is the most that a block has, unless a batch is larger; 0: 1 MiB.
	BlockBytes int
	// Stored is called between the puts and the reading back, unless it is nil. Its error ends the upload.
	Stored func() error
}

// blockBytesDefault is what a read at a new position downloads.
const blockBytesDefault = 1 << 20

// Write checks the batches of a segment, and puts its two objects. It then reads the index and the
// last block back. After an error the objects may exist.
//
// Errors: ErrSource, ErrDamaged, those of the bucket and of s.Batches.
func Write(ctx context.Context, b bucket.Bucket, s Source) (Info, error) {
	x, err := s.index(ctx)
	if err != nil {
		return Info{}, err
	}
	content, info := x.encode(), x.Info
	if len(content) > math.MaxInt32 {
		return Info{}, fmt.Errorf("%w: its index would have %d bytes", ErrSource, len(content))
	}
	info.IndexSize, info.IndexCRC = int32(len(content)), crc32c.Sum(content)
	sent := &sentBatches{source: s.Batches, blocks: x.Blocks}
	if err := b.Put(ctx, s.Name+DataSuffix, sent, s.Size); err != nil {
		return Info{}, cmp.Or(sent.failure(), err)
	}
	if err := b.Put(ctx, s.Name+IndexSuffix, bytes.NewReader(content), int64(len(content))); err != nil {
		return Info{}, err
	}
	if s.Stored != nil {
		if err := s.Stored(); err != nil {
			return Info{}, err
		}
	}
	// Only the whole object shows what a bucket has sent that read the batches out of order.
	if err := Verify(ctx, b, info, !sent.complete()); err != nil {
		return Info{}, fmt.Errorf("verify the upload: %w", err)
	}
	return info, nil
}

// index checks every batch, and returns the index without its own size and checksum.
func (s *Source) index(ctx context.Context) (*Index, error) {
	x := &Index{Info: Info{Name: s.Name, Base: s.Base, Next: s.Next, MaxTimestamp: batch.None, Size: s.Size}, Aborted: index.NewTxn(s.Base)}
	for _, t := range s.Aborted {
		if err := x.Aborted.Append(t); err != nil {
			return nil, fmt.Errorf("%w: %w", ErrSource, err)
		}
	}
	most := int64(cmp.Or(s.BlockBytes, blockBytesDefault))
	k := Block{Base: s.Base, Next: s.Base, MaxTimestamp: batch.None}
	scan := segment.NewScanner(s.Batches, 0, s.Size, true)
	defer scan.Close()
	for scan.Next() {
		b := scan.Batch()
		if b.BaseOffset() != k.Next {
			return nil, fmt.Errorf("%w: the batch at byte %d has offset %d instead of %d", ErrSource, k.End, b.BaseOffset(), k.Next)
		}
		if k.End > k.Pos && k.End-k.Pos+int64(len(b)) > most {
			if err := ctx.Err(); err != nil {
				return nil, err
			}
			x.Blocks = append(x.Blocks, k)
			k = Block{Pos: k.End, End: k.End, Base: k.Next, MaxTimestamp: batch.None}
		}
		k.End, k.Next, k.CRC = k.End+int64(len(b)), b.NextOffset(), crc32c.Update(k.CRC, b)
		k.MaxTimestamp = max(k.MaxTimestamp, b.MaxTimestamp())
		x.Info.MaxTimestamp = max(x.Info.MaxTimestamp, k.MaxTimestamp)
	}
	if torn, ok := errors.AsType[*segment.TornError](scan.Err()); ok {
		return nil, fmt.Errorf("%w: %w", ErrSource, torn)
	} else if scan.Err() != nil {
		return nil, scan.Err()
	}
	if k.End == 0 || k.Next != s.Next {
		return nil, fmt.Errorf("%w: its %d bytes end before offset %d instead of %d", ErrSource, s.Size, k.Next, s.Next)
	}
	x.Blocks = append(x.Blocks, k)
	return x, nil
}

// sentBatches is the content of a data object. The bucket reads the file a second time, and a failing
// disk may return other bytes then. So sentBatches compares what it returns with the index.
type sentBatches struct {
	source io.ReaderAt
	blocks []Block

	mu        sync.Mutex
	pos       int64  // the bytes before it were read in order
	block     int    // the block at pos
	crc       uint32 // of that block up to pos
	unordered bool   // some bytes were not compared
	err       error
}

func (s *sentBatches) ReadAt(b []byte, pos int64) (int, error) {
	n, err := s.source.ReadAt(b, pos)
	if changed := s.compare(b[:n], pos); changed != nil {
		return 0, changed
	}
	return n, err
}

// compare checks each block that ends in the bytes that were read at pos.
func (s *sentBatches) compare(b []byte, pos int64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if pos == 0 { // a bucket may read its content again
		s.pos, s.block, s.crc = 0, 0, 0
	}
	s.unordered = s.unordered || pos != s.pos
	for !s.unordered && s.err == nil && len(b) > 0 && s.block < len(s.blocks) {
		k := &s.blocks[s.block]
		n := min(int64(len(b)), k.End-s.pos)
		s.crc, s.pos, b = crc32c.Update(s.crc, b[:n]), s.pos+n, b[n:]
		if s.pos < k.End {
			break
		}
		if s.crc != k.CRC {
			s.err = fmt.Errorf("%w: the offsets %d to %d have changed during the upload", ErrSource, k.Base, k.Next-1)
		}
		s.block, s.crc = s.block+1, 0
	}
	return s.err
}

// failure returns the error for bytes that have changed, or nil.
func (s *sentBatches) failure() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err
}

// complete reports whether all bytes that the bucket has read last were compared, and were right.
func (s *sentBatches) complete() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.unordered && s.err == nil && s.block == len(s.blocks)
}
