package buffer

import (
	"errors"
	"fmt"

	"github.com/oncelog/oncelog/internal/vfs"
)

// The memory of slots is a mapped file, and storing into it can fail: if the file system
// copies on write (btrfs, reflinked files of XFS) and is full, if the device fails, or if the
// file was truncated. Except while the file is opened, all accesses are in this source file or
// in Put, and turn such a fault into an error. A fault leaves what an end of the process at that
// instruction would leave, which the format allows for.

// posProbe is the position of an unused byte in the first block of a slot.
const posProbe = 3072

// probe stores into the page that has the headers and the published word. It runs before any
// other store. So a batch that was copied and described can also be published, and no atomic
// operation faults: the race detector performs those outside of Go, where the fault would not
// be caught.
func (s *slot) probe() { s.block[posProbe] = 0 }

// readMapped copies bytes [from, to) of the slot into p.
func (c *Chunk) readMapped(p []byte, from, to int64) (n int, err error) {
	defer vfs.CatchFault(vfs.ExpectFault(), &err)
	return copy(p, c.mem[from:to]), nil
}

// missed is a change that could not be written into a slot.
type missed uint8

const (
	missedNone missed = iota
	missedFree        // that the slot is free: after a crash it may show batches that the segment has
	missedCut         // that a truncation removed some of its batches
)

// tryTake is take; it returns an error if the slot cannot be written.
func (s *slot) tryTake(h slotHeader) (err error) {
	defer vfs.CatchFault(vfs.ExpectFault(), &err)
	s.probe()
	s.take(h)
	return nil
}

// tryFree is free; it returns an error if the slot cannot be written. Slots.mu is held.
func (s *slot) tryFree() (err error) {
	defer vfs.CatchFault(vfs.ExpectFault(), &err)
	s.missed = missedFree
	s.free()
	s.missed = missedNone
	return nil
}

// tryCut is cut; it returns an error if the slot cannot be written. Slots.mu is held.
func (s *slot) tryCut(size, n int) (err error) {
	defer vfs.CatchFault(vfs.ExpectFault(), &err)
	s.missed = missedCut
	s.probe()
	s.cut(size, n)
	s.missed = missedNone
	return nil
}

// retryMissed writes the missed changes, or returns why that is not possible yet.
func (s *Slots) retryMissed() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	var err error
	for _, sl := range s.all {
		switch sl.missed {
		case missedFree:
			err = errors.Join(err, sl.tryFree())
		case missedCut:
			err = errors.Join(err, fmt.Errorf("slot %d still has batches that a truncation removed", sl.number))
		}
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", FileName, err)
	}
	return nil
}
