package object

import (
	"context"
	"io"
	"sync"
	"sync/atomic"

	"github.com/oncelog/oncelog/internal/basics/bufpool"
	"github.com/oncelog/oncelog/internal/basics/crc32c"
	"github.com/oncelog/oncelog/log/bucket"
)

// Span is the blocks [From, To) of a segment, which one request reads.
type Span struct{ From, To int }

// Copy makes so many concurrent requests of so many bytes, unless a batch is larger.
const (
	copyRequests = 8
	copyBytes    = 8 << 20
)

// Verify makes fewer and smaller ones, because a running store verifies several segments at a time.
const (
	verifyRequests = 4
	verifyBytes    = 2 << 20
	// VerifyMemory is what Verify takes for a whole segment, unless a batch is larger than a request.
	VerifyMemory = verifyRequests * verifyBytes
)

// SpanAt returns the longest span that begins with a block and has at most so many bytes. It has at
// least that block.
func (x *Index) SpanAt(block int, bytes int64) Span {
	s := Span{block, block + 1}
	for s.To < len(x.Blocks) && x.Blocks[s.To].End-x.Blocks[block].Pos <= bytes {
		s.To++
	}
	return s
}

// Bytes returns the size of a span.
func (x *Index) Bytes(s Span) int64 { return x.Blocks[s.To-1].End - x.Blocks[s.From].Pos }

// Read fills dst, which has the size of the span, with its batches, and verifies them.
//
// Errors: ErrDamaged, those of the bucket.
func (x *Index) Read(ctx context.Context, b bucket.Bucket, s Span, dst []byte) error {
	first := x.Blocks[s.From]
	p := part{bucket: b, name: x.Info.Name + DataSuffix, size: x.Info.Size, pos: first.Pos, base: first.Base, next: x.Info.Next}
	if err := p.get(ctx, dst); err != nil {
		return err
	}
	for _, k := range x.Blocks[s.From:s.To] {
		if got := crc32c.Sum(dst[k.Pos-first.Pos : k.End-first.Pos]); got != k.CRC {
			p.pos, p.base, p.next = k.Pos, k.Base, k.Next
			return p.damaged(checksumError(got, k.CRC))
		}
	}
	return nil
}

// Verify checks the index of a segment, the size of its data object, and the last block. With
// whole it checks every block.
//
// Errors: ErrDamaged, those of the bucket.
func Verify(ctx context.Context, b bucket.Bucket, info Info, whole bool) error {
	if whole {
		return VerifyWithin(ctx, b, info, VerifyMemory)
	}
	x, err := ReadIndex(ctx, b, info)
	if err != nil {
		return err
	}
	return x.copySpan(ctx, b, Span{len(x.Blocks) - 1, len(x.Blocks)}, discard{})
}

// VerifyWithin is Verify for a whole segment with so many bytes of memory, or with one block if that is larger.
func VerifyWithin(ctx context.Context, b bucket.Bucket, info Info, memory int64) error {
	return copyIn(ctx, b, info, discard{}, int(max(memory/verifyBytes, 1)), min(memory, verifyBytes))
}

type discard struct{}

func (discard) WriteAt(b []byte, _ int64) (int, error) { return len(b), nil }

// Copy writes the verified batches of a segment to w, in any order and from several goroutines.
//
// Errors: ErrDamaged, those of the bucket and of w.
func Copy(ctx context.Context, b bucket.Bucket, info Info, w io.WriterAt) error {
	return copyIn(ctx, b, info, w, copyRequests, copyBytes)
}

// copyIn is Copy with so many concurrent requests of so many bytes.
func copyIn(ctx context.Context, b bucket.Bucket, info Info, w io.WriterAt, requests int, bytes int64) error {
	x, err := ReadIndex(ctx, b, info)
	if err != nil {
		return err
	}
	var spans []Span
	for block := 0; block < len(x.Blocks); block = spans[len(spans)-1].To {
		spans = append(spans, x.SpanAt(block, bytes))
	}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var taken atomic.Int64
	var workers sync.WaitGroup
	for range min(requests, len(spans)) {
		workers.Go(func() { // ends with the spans, or with ctx
			for i := taken.Add(1); i <= int64(len(spans)) && ctx.Err() == nil; i = taken.Add(1) {
				if err := x.copySpan(ctx, b, spans[i-1], w); err != nil {
					fail(err)
				}
			}
		})
	}
	workers.Wait()
	return context.Cause(ctx)
}

func (x *Index) copySpan(ctx context.Context, b bucket.Bucket, s Span, w io.WriterAt) error {
	buffer := bufpool.Get(int(x.Bytes(s)))
	defer bufpool.Put(buffer)
	if err := x.Read(ctx, b, s, buffer.B); err != nil {
		return err
	}
	_, err := w.WriteAt(buffer.B, x.Blocks[s.From].Pos)
	return err
}
