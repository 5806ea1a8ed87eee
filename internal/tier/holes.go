package tier

import (
	"context"
	"errors"
	"math"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/log"
)

// Hole is an offset in the local segments of a log whose record only the bucket has.
type Hole struct {
	Offset  int64
	Segment Entry // that has the record
}

// FirstHole returns the first hole of a log, or nil. A repair without the bucket leaves one by writing an empty
// batch, which makes the local copy of a segment smaller. With readAll, FirstHole also reads the segments that
// have the right size, so that damage counts too. It makes no request.
func (t *Table) FirstHole(ctx context.Context, l *log.Log, readAll bool) (*Hole, error) {
	entries, err := t.Entries(KeyOf(l), owner.Inside(l).LocalStart(), math.MaxInt)
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		// After an error the size is 0, and the segment is read.
		bytes, _ := owner.Inside(l).Tier().Bytes(e.Base, e.Next)
		isSmaller := bytes < e.Size
		if !isSmaller && !readAll {
			continue
		}
		offset, err := firstLost(ctx, l, &e, isSmaller)
		if err != nil {
			return nil, err
		}
		if offset < e.Next {
			return &Hole{offset, e}, nil
		}
	}
	return nil, nil
}

// firstLost returns the first local offset of a segment that is damaged or, with countEmpty, in an empty batch.
// Without one it returns at least the end of the segment.
func firstLost(ctx context.Context, l *log.Log, e *Entry, countEmpty bool) (offset int64, err error) {
	for offset = e.Base; ctx.Err() == nil; {
		offset = max(offset, owner.Inside(l).LocalStart(), l.Frontiers().LogStart)
		if offset >= e.Next {
			return offset, nil
		}
		f, err := l.Read(offset, log.ReadOptions{})
		switch {
		case errors.Is(err, log.ErrCorrupt):
			return offset, nil
		case err != nil && offset < l.Frontiers().LogStart: // retention has removed it
			continue
		case err != nil:
			return offset, err
		}
		isLost := f.NextOffset() <= offset
		for b := range f.Batches() {
			isLost = countEmpty && b.RecordCount() == 0
			if isLost {
				break
			}
			offset = b.NextOffset()
		}
		f.Close()
		if isLost {
			return offset, nil
		}
	}
	return offset, ctx.Err()
}
