package buffer

import (
	"slices"

	"github.com/oncelog/oncelog/internal/vfs"
)

// writtenBytes is the size of the slots that warming writes to: enough for a busy partition. It only
// reads the others, because the kernel would have to write them to the device.
const writtenBytes = 8 << 20

// StartWarming touches every page of the unused slots, on a goroutine of its own, so that
// later appends do not wait for memory. Slots that are taken meanwhile are left out. Close
// ends it. Call it once, before Close.
func (s *Slots) StartWarming() {
	s.warmers.Go(func() {
		for cold := len(s.all); cold > 0; cold-- {
			sl := s.takeCold()
			if sl == nil {
				return
			}
			sl.touch(int64(cold)*s.slotBytes <= writtenBytes) // appends take the slots that were warmed last
			s.putWarm(sl)
		}
	})
}

// takeCold takes the slot that takeUnused would return last. putWarm gives it back as the next
// one that is used. It leaves out slots that could not be marked free: if the process ends, their
// batches still count.
func (s *Slots) takeCold() *slot {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.IndexFunc(s.unused, func(sl *slot) bool { return sl.missed == missedNone })
	if s.closed || i < 0 {
		return nil
	}
	sl := s.unused[i]
	s.unused = slices.Delete(s.unused, i, i+1)
	s.warming++
	return sl
}

func (s *Slots) putWarm(sl *slot) {
	s.mu.Lock()
	s.unused = append(s.unused, sl)
	s.warming--
	s.mu.Unlock()
	s.freed.Notify()
}

// touch reads or writes every data page. It stops at a page where that fails. The result only
// keeps the compiler from dropping the reads.
func (s *slot) touch(write bool) (sum byte) {
	var fault error
	defer vfs.CatchFault(vfs.ExpectFault(), &fault)
	for pos := 0; pos < len(s.area); pos += pageBytes {
		if write {
			s.area[pos] = 0
		} else {
			sum += s.area[pos]
		}
	}
	return sum
}
