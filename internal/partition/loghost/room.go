package loghost

import (
	"sync/atomic"

	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/vfs"
)

// Room coordinates how the logs of a store react to a full disk. During a shortage of space,
// new data is refused with ErrNoSpace. So the remaining space is available for data that was
// accepted before, and for operations that free more.
type Room struct {
	keeper Keeper // set by Keep; nil: no shortage is ever declared, because nothing would end it

	short atomic.Bool
	Began wait.Signal  // a shortage has begun
	given atomic.Int64 // how often the keeper released its space

	Need vfs.Need // what the disk has refused, with or without a shortage
}

// Keeper reserves some space of a disk for operations that free more.
type Keeper interface {
	// GiveUp releases that space and reports whether there was any.
	GiveUp() bool
	// Regain reserves it again if the disk has enough space, and then ends the shortage.
	Regain()
}

// halvingKeeper is the Keeper of a store, which releases its space in two halves.
type halvingKeeper interface {
	// IsWhole reports whether the keeper holds all of its space.
	IsWhole() bool
	// GiveHalf is GiveUp, but never releases the second half.
	GiveHalf() bool
	// MayTake reports whether batches may take n bytes of the space that the keeper has released.
	MayTake(n int64) bool
}

// Keep sets the keeper. Call it before the first log is loaded.
func (r *Room) Keep(k Keeper) { r.keeper = k }

// Given begins a shortage after the keeper released space.
func (r *Room) Given() {
	r.given.Add(1)
	r.RunOut()
}

// RunOut begins a shortage, because there is no space for data that was accepted.
func (r *Room) RunOut() {
	if r.keeper != nil {
		r.short.Store(true)
		r.Began.Notify()
	}
}

// End ends a shortage.
func (r *Room) End() { r.short.Store(false) }

// IsShort reports whether there is a shortage. It takes no lock.
func (r *Room) IsShort() bool { return r.short.Load() }

// IsExposed reports whether the free space may be that of the keeper. A store that is starting or stopping has a
// shortage even while its keeper holds all of its space.
func (r *Room) IsExposed() bool {
	if !r.IsShort() {
		return false
	}
	keeper, ok := r.keeper.(halvingKeeper)
	return !ok || !keeper.IsWhole()
}

// MayTake reports whether batches may take n more bytes of the disk while the reserve is exposed.
func (r *Room) MayTake(n int64) bool {
	keeper, ok := r.keeper.(halvingKeeper)
	return !ok || keeper.MayTake(n)
}

// HasKeeper reports whether Keep was called.
func (r *Room) HasKeeper() bool { return r.keeper != nil }

// Releases returns how often the keeper has released space.
func (r *Room) Releases() int64 { return r.given.Load() }

// Release makes the keeper release space, and reports whether there was any. With keepHalf, the second half stays
// reserved.
func (r *Room) Release(keepHalf bool) bool {
	if keeper, ok := r.keeper.(halvingKeeper); ok && keepHalf {
		return keeper.GiveHalf()
	}
	return r.keeper.GiveUp()
}

// NotifySpace makes the keeper look for space again during a shortage.
func (r *Room) NotifySpace() {
	if r.IsShort() {
		r.keeper.Regain()
	}
}
