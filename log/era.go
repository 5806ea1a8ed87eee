package log

import "sync/atomic"

// era is the time between two truncations. An operation that began before a truncation
// keeps its era, and follows the chain of eras to find out what was truncated since. Eras
// that no operation uses are garbage collected.
type era struct {
	cut  int64 // the offset of the truncation that ended it; set before next
	next atomic.Pointer[era]
}

// ended reports whether a truncation has begun since.
func (e *era) ended() bool { return e.next.Load() != nil }

// took reports whether a truncation since then removed the record just below offset.
func (e *era) took(offset int64) bool {
	for next := e.next.Load(); next != nil; e, next = next, next.next.Load() {
		if e.cut < offset {
			return true
		}
	}
	return false
}

// era returns the current era.
func (f *frontiers) era() *era {
	if e := f.lastEra.Load(); e != nil {
		return e
	}
	return &f.firstEra
}

// wasTruncated reports whether the log was truncated since it was loaded.
func (f *frontiers) wasTruncated() bool { return f.lastEra.Load() != nil }

// endEra begins the next era before the log is truncated at offset. The caller must
// hold the append lock, call it before any append at that offset, and wake all waiters
// afterwards.
func (f *frontiers) endEra(offset int64) {
	e, next := f.era(), new(era)
	e.cut = offset
	f.lastEra.Store(next)
	e.next.Store(next)
}

// promise is the condition for which an append waits: all records below an offset, as of
// an era, are durable.
type promise struct {
	offset int64
	era    *era
}

// upTo returns the promise for all records below the current log end.
func (f *frontiers) upTo() promise {
	e := f.era() // load the era first: a truncation in between lowers the log end
	return promise{f.logEnd.Load(), e}
}

// awaited reports whether the promised offset is neither durable nor truncated yet.
func (f *frontiers) awaited(p promise) bool {
	return f.durable.Load() < p.offset && !p.era.took(p.offset)
}
