package fetcher

import (
	"fmt"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/tier/object"
)

// Found is a record that a search has found. Both fields are -1 if there is none.
type Found struct{ Timestamp, Offset int64 }

var none = Found{-1, -1}

// Range is the offsets that a search covers: the segments from the offset From on that begin below To.
// Offsets without a segment are skipped.
type Range struct {
	Segments Segments
	From, To int64

	DecompressedMax int // the Limit of batch.Records
}

// each calls visit for the segments of the range, until it returns false or an error.
func (g *Range) each(visit func(object.Info) (more bool, err error)) error {
	for offset := g.From; offset < g.To; {
		info, ok, err := g.Segments(offset)
		if !ok || err != nil || info.Base >= g.To {
			return err
		}
		if more, err := visit(info); !more || err != nil {
			return err
		}
		offset = info.Next
	}
	return nil
}

// First returns the first record whose timestamp is at least ms, including control records. It
// usually downloads one index and one block.
//
// Errors: those of Read.
func (r *Reader) First(g Range, ms int64) (Found, error) {
	found := none
	err := g.each(func(info object.Info) (more bool, err error) {
		if info.MaxTimestamp < ms {
			return true, nil
		}
		err = r.withIndex(info, func(x *object.Index) (err error) {
			for block := x.Find(g.From); block < len(x.Blocks) && found == none && err == nil; block++ {
				if x.Blocks[block].MaxTimestamp >= ms {
					found, err = r.searchBlock(x, block, g, ms, false)
				}
			}
			return err
		})
		return found == none, err
	})
	return found, err
}

// Greatest returns the first record with the greatest timestamp, if that is at least ms, which must
// not be negative. It downloads nothing if all segments are older.
//
// Errors: those of Read.
func (r *Reader) Greatest(g Range, ms int64) (Found, error) {
	// The index and the table count the records below g.From too. So the search looks at up to three
	// blocks: the one with g.From, the best later one of its segment, and the best of the other segments.
	var first, later object.Info
	first.MaxTimestamp, later.MaxTimestamp = -1, -1
	err := g.each(func(info object.Info) (bool, error) {
		if info.Base < g.From {
			first = info
		} else if info.MaxTimestamp > later.MaxTimestamp {
			later = info
		}
		return true, nil
	})
	best := none
	for _, info := range []object.Info{first, later} {
		if err == nil && info.MaxTimestamp >= max(ms, later.MaxTimestamp) && info.MaxTimestamp > best.Timestamp {
			err = r.withIndex(info, func(x *object.Index) error { return r.improve(&best, x, g, ms) })
		}
	}
	return best, err
}

// improve replaces best by the first record of a segment from g.From on with a greater timestamp
// than all others, if that is at least ms.
func (r *Reader) improve(best *Found, x *object.Index, g Range, ms int64) error {
	first := x.Find(g.From)
	later := min(first+1, len(x.Blocks)-1)
	for block := later; block < len(x.Blocks); block++ {
		if x.Blocks[block].MaxTimestamp > x.Blocks[later].MaxTimestamp {
			later = block
		}
	}
	for _, block := range []int{first, later} {
		if greatest := x.Blocks[block].MaxTimestamp; greatest < max(ms, x.Blocks[later].MaxTimestamp) || greatest <= best.Timestamp {
			continue
		}
		found, err := r.searchBlock(x, block, g, ms, true)
		if err != nil {
			return err
		}
		if found.Timestamp > best.Timestamp {
			*best = found
		}
	}
	return nil
}

// withIndex calls use with the index of a segment.
func (r *Reader) withIndex(info object.Info, use func(*object.Index) error) error {
	e, err := r.acquireIndex(info)
	if err != nil {
		return err
	}
	err = use(e.index)
	_, cold := err.(*Cold)
	r.release(e, !cold)
	return err
}

// searchBlock looks at the records of a block from g.From on whose timestamps are at least ms. It
// returns the first one, or with greatest the first one with the greatest timestamp.
func (r *Reader) searchBlock(x *object.Index, block int, g Range, ms int64, greatest bool) (Found, error) {
	e, err := r.acquireBlock(x, block)
	if err != nil {
		return none, err
	}
	defer r.release(e, true)
	records := batch.Records{Limit: g.DecompressedMax}
	defer records.Close()
	found, start := none, x.Blocks[e.span.From].Pos
	for rest := e.buffer.B[x.Blocks[block].Pos-start : x.Blocks[block].End-start]; len(rest) > 0; {
		b, err := batch.Parse(rest)
		if err != nil {
			return none, fmt.Errorf("search %s: %w", x.Info.Name, err)
		}
		if rest = rest[len(b):]; b.LastOffset() < g.From || b.MaxTimestamp() < ms {
			continue
		}
		for records.Reset(b); records.Next(); {
			if k := records.Record(); k.Offset >= g.From && k.Timestamp >= ms && (found == none || k.Timestamp > found.Timestamp) {
				if found = (Found{k.Timestamp, k.Offset}); !greatest {
					return found, nil
				}
			}
		}
		if err := records.Err(); err != nil {
			return none, fmt.Errorf("search the batch at offset %d of %s: %w", b.BaseOffset(), x.Info.Name, err)
		}
	}
	return found, nil
}
