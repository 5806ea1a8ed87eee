// Package leaderepoch decides when a partition begins a new leader epoch, and remembers it.
//
// A consumer keeps the leader epoch of the last record that it read. If the log has lost that
// record and gives its offset to another one, only a greater epoch shows it to the consumer.
//
// The epochs of all partitions are in one file at the root of the data directory. A partition
// has such an epoch in memory only, until a batch has it. So an idle partition costs no file
// operation, and Kafka sees nothing of an epoch without batches.
package leaderepoch

import (
	"math"
	"sync"
	"time"
)

// Need is the reason for which a partition must begin a new epoch. Greater values include the
// lesser ones.
type Need uint8

const (
	NeedNone Need = iota
	// NeedLost: the log may have lost records. The directory knows all epochs that clients saw.
	NeedLost
	// NeedRestored: the directory is a copy. Clients may have seen later epochs in the original,
	// or in another copy.
	NeedRestored
)

// Entry is what a directory remembers of one partition.
type Entry struct {
	Epoch int32 // the last one that began here; 0: none
	Start int64 // the log end at that time
	After int32 // the last epoch of the log at that time; -1: none
	Need  Need  // stays until the log can be loaded
}

// Found describes a log that was loaded.
type Found struct {
	End      int64
	Latest   int32 // its last epoch; -1: none
	Greatest int32 // like Latest, including epochs that began in a part that it has lost
	Cut      bool  // recovery removes bytes from its end, or it ends before a recorded offset
	Unseen   bool  // no client can have read what is cut
}

// Opened returns the entry after its log was loaded. It has a new epoch if offsets may be given
// out again. For a copy that is at least byClock.
func (e Entry) Opened(f Found, byClock int32) Entry {
	if e.Need == NeedNone && (!f.Cut || f.Unseen) && f.End >= e.Start {
		return e
	}
	seen := max(e.Epoch, f.Greatest, 0) // a partition without epochs is in epoch 0
	next := Entry{Epoch: min(seen, math.MaxInt32-1) + 1, Start: f.End, After: f.Latest}
	if e.Need == NeedRestored {
		next.Epoch = max(next.Epoch, byClock)
	}
	return next
}

// Awaits reports whether the epoch waits for its first batch. Otherwise the log has it, or Kafka
// or a program has continued the log with epochs of its own.
func (e Entry) Awaits(f Found) bool {
	return e.Epoch > 0 && f.End == e.Start && f.Latest <= e.After
}

// clockStart is the time of epoch 0 by the clock, the start of 2026 in seconds. clockMax is reached
// in 2093, and leaves room to count on.
const (
	clockStart = 1_767_225_600
	clockMax   = math.MaxInt32 - 1<<24
)

// ByClock returns the epoch of a copy that is opened at a time. It rises by one each second, so it
// is above those of earlier copies, of which this one knows nothing.
func ByClock(now time.Time) int32 { return int32(min(max(now.Unix()-clockStart, 0), clockMax)) }

// Process keeps epochs by the clock apart that one process begins within a second, as tests of
// programs do. The zero value is ready.
type Process struct {
	mu       sync.Mutex
	greatest int32
}

// ByClock is like the function, and above all epochs that were passed to Began.
func (p *Process) ByClock(now time.Time) int32 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return max(ByClock(now), p.greatest+1)
}

// Began records an epoch that began at a time. It ignores one that is far ahead of the clock,
// which would spread to all other stores.
func (p *Process) Began(epoch int32, now time.Time) {
	const aheadMax = 1 << 20
	p.mu.Lock()
	defer p.mu.Unlock()
	if epoch < ByClock(now)+aheadMax {
		p.greatest = max(p.greatest, epoch)
	}
}
