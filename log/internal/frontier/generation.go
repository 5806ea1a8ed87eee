package frontier

import "sync/atomic"

// Generation is the time between two truncations. An operation keeps the generation in which it began, and
// follows the chain of later ones to find out what was truncated since. A generation that no operation uses is
// garbage collected.
type Generation struct {
	cut  int64 // the offset of the truncation that ended it; set before next
	next atomic.Pointer[Generation]
}

// Ended reports whether a truncation has begun since.
func (g *Generation) Ended() bool { return g.next.Load() != nil }

// Truncated reports whether a truncation since then removed the record just below offset.
func (g *Generation) Truncated(offset int64) bool {
	for next := g.next.Load(); next != nil; g, next = next, next.next.Load() {
		if g.cut < offset {
			return true
		}
	}
	return false
}

// Generation returns the current generation.
func (f *Frontiers) Generation() *Generation {
	if g := f.lastGeneration.Load(); g != nil {
		return g
	}
	return &f.firstGeneration
}

// WasTruncated reports whether the log was truncated since it was loaded.
func (f *Frontiers) WasTruncated() bool { return f.lastGeneration.Load() != nil }

// endGeneration begins the next generation, before any append at the offset of a truncation.
func (f *Frontiers) endGeneration(offset int64) {
	g, next := f.Generation(), new(Generation)
	g.cut = offset
	f.lastGeneration.Store(next)
	g.next.Store(next)
}

// Target names the records that a caller waits for: those below an offset, as of a generation. After a
// truncation, a frontier can reach the same offset with other records below it.
type Target struct {
	Offset     int64
	Generation *Generation // nil if any records at these offsets will do
}

// EndTarget returns the target for all records below the current log end.
func (f *Frontiers) EndTarget() Target {
	g := f.Generation() // It is loaded first, because a truncation in between lowers the log end.
	return Target{f.logEnd.Load(), g}
}

// IsTruncated reports whether a truncation has removed the last record of the target. Call it after reading a
// frontier, because no other batch gets that offset before the generation has ended.
func (t Target) IsTruncated() bool { return t.Generation != nil && t.Generation.Truncated(t.Offset) }
