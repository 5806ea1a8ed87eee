package object

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/oncelog/oncelog/internal/basics/bufpool"
	"github.com/oncelog/oncelog/internal/basics/crc32c"
	"github.com/oncelog/oncelog/log/bucket"
)

// Span is the blocks [From, To) of a segment, which one request reads.
type Span struct{ From, To int }

// Verify makes few and small requests, because a running store verifies several segments at a time.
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
	return x.verify(ctx, b, Span{len(x.Blocks) - 1, len(x.Blocks)})
}

// VerifyWithin is Verify for a whole segment with so many bytes of memory, or with one block if that is larger.
func VerifyWithin(ctx context.Context, b bucket.Bucket, info Info, memory int64) error {
	x, err := ReadIndex(ctx, b, info)
	if err != nil {
		return err
	}
	var spans []Span
	for block := 0; block < len(x.Blocks); block = spans[len(spans)-1].To {
		spans = append(spans, x.SpanAt(block, min(memory, verifyBytes)))
	}
	return InParallel(ctx, len(spans), int(max(memory/verifyBytes, 1)), func(ctx context.Context, _, i int) error {
		return x.verify(ctx, b, spans[i])
	})
}

func (x *Index) verify(ctx context.Context, b bucket.Bucket, s Span) error {
	buffer := bufpool.Get(int(x.Bytes(s)))
	defer bufpool.Put(buffer)
	return x.Read(ctx, b, s, buffer.B)
}

// ReadTries is how often bytes are read before they count as damaged, because a request can return wrong bytes of an
// object that is intact.
const ReadTries = 3

// Reread calls read until it does not return the error damage, but at most ReadTries times.
func Reread(damage error, read func() error) (err error) {
	for range ReadTries {
		if err = read(); !errors.Is(err, damage) {
			break
		}
	}
	return err
}

// InParallel calls do for 0 to n-1 on at most limit workers, and passes it the number of its
// worker. The first error ends the others. With one worker it runs on the calling goroutine.
func InParallel(ctx context.Context, n, limit int, do func(ctx context.Context, worker, i int) error) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var next atomic.Int64
	work := func(worker int) {
		for i := int(next.Add(1) - 1); i < n && ctx.Err() == nil; i = int(next.Add(1) - 1) {
			if err := do(ctx, worker, i); err != nil {
				fail(err)
			}
		}
	}
	var group sync.WaitGroup
	for worker := 1; worker < min(n, limit); worker++ {
		group.Go(func() { work(worker) }) // ends when nothing is left
	}
	work(0)
	group.Wait()
	return context.Cause(ctx)
}
