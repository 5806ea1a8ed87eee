package producerstate

import "sync/atomic"

// HugeID is the first producer id of the upper half of all ids. A store assigns ids above those that
// its logs have, but not above huge ones, because one batch could then use up all ids.
const HugeID = 1 << 62

// UsedIDs tracks the producer ids that the logs of a store have seen, so that the store does not
// assign them. Batches that were mirrored from another broker can have any id. A set of these ids
// would grow without limit, so UsedIDs keeps two maxima: one for the choice of the next block of ids,
// and one for the block that is being assigned.
//
// The zero value has seen no id. All methods are safe for concurrent use, take no lock and allocate
// nothing. Add writes only for an id above a maximum, so appends do not contend for the memory.
type UsedIDs struct {
	end      atomic.Int64 // above every id that is not huge
	blockEnd atomic.Int64 // the end of the current block
	free     atomic.Int64 // above every id of the current block
}

// Add records that a log has a batch with this id. It ignores negative ids, and does nothing if u is nil.
func (u *UsedIDs) Add(id int64) {
	if u != nil && (id >= u.free.Load() || id >= u.end.Load()) {
		u.add(id)
	}
}

func (u *UsedIDs) add(id int64) {
	if id < HugeID {
		raise(&u.end, id+1)
	}
	if id < u.blockEnd.Load() {
		raise(&u.free, id+1)
	}
}

// Greatest returns the greatest id that was added and is not huge, or -1 if there is none.
func (u *UsedIDs) Greatest() int64 { return u.end.Load() - 1 }

// BeginBlock starts to track a block of ids that was reserved above Greatest. If the block has huge
// ids, the caller must then add the ids of all logs again.
func (u *UsedIDs) BeginBlock(end int64) {
	u.blockEnd.Store(end)
	// An id may have arrived while the block was being reserved. Add has then either raised u.end
	// before the next line reads it, or it sees the new block.
	raise(&u.free, min(u.end.Load(), end))
}

// MayHave reports whether an id of the current block may have been added. If it returns false, the
// id was not added.
func (u *UsedIDs) MayHave(id int64) bool { return id < u.free.Load() }

// raise sets a to n, unless it is already greater.
func raise(a *atomic.Int64, n int64) {
	for {
		old := a.Load()
		if old >= n || a.CompareAndSwap(old, n) {
			return
		}
	}
}
