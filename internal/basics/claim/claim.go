// Package claim has a flag that one goroutine at a time can hold, for loops that pass it on for each record.
//
// An atomic.Bool would do the same. On amd64 its Store waits for all earlier stores, which costs as much as decoding a
// record. A release needs only to become visible after them.
package claim

import "sync/atomic"

// Flag is free at first. Do not copy it.
type Flag struct{ taken atomic.Uint32 }

// Take takes the flag if it is free, and reports whether it did. The caller then sees all that the last holder has done.
func (f *Flag) Take() bool { return f.taken.CompareAndSwap(0, 1) }

// Release frees the flag before the caller's next operation.
func (f *Flag) Release() { f.taken.Store(0) }

// ReleaseSoon frees the flag. Other goroutines may find it taken until the caller next synchronizes with them, so use
// Release if a later load must see what they did after a failed Take.
func (f *Flag) ReleaseSoon() { clearInOrder(&f.taken) }
