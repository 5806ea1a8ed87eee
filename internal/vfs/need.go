package vfs

import "sync/atomic"

// Need is the size of the largest allocation that a disk has refused, until one of that size has succeeded. The free
// bytes do not show that, because of quotas and what a file system keeps for itself. It is safe for concurrent use,
// and a nil Need records nothing.
type Need struct{ bytes atomic.Int64 }

// Bytes returns the size, or 0 if the disk has refused nothing since the last success.
func (n *Need) Bytes() int64 { return n.bytes.Load() }

// Refused records that the disk had no space for so many bytes, or for an unknown number if that is 0.
func (n *Need) Refused(bytes int64) {
	if n == nil {
		return
	}
	for old := n.Bytes(); !n.bytes.CompareAndSwap(old, max(old, bytes, 1)); {
		old = n.Bytes()
	}
}

// Granted records that the disk had space for so many bytes.
func (n *Need) Granted(bytes int64) {
	if n == nil {
		return
	}
	if old := n.Bytes(); old <= bytes {
		n.bytes.CompareAndSwap(old, 0) // It fails after a new refusal of more.
	}
}
