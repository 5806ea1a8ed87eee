package segment

import (
	"errors"
	"sync"
	"sync/atomic"

	"github.com/oncelog/oncelog/internal/vfs"
)

const (
	// ClaimBytes is the least space that appends claim at a time, and the least step by which a file grows.
	ClaimBytes = 32 << 10
	// claimAlign makes a claim end with a block, so that Shrink never changes a page that appends write.
	claimAlign = 4 << 10
	// MarkerReserve is the space at the end of the claimed bytes that is reserved for
	// markers and decisions, so that transactions can end on a full disk.
	MarkerReserve = 4 << 10
)

// growth owns the length of the file of an active segment. It has locks of its own, so that the
// file can grow and shrink without the append lock of the log. Appends claim their space a little at a
// time, and Shrink frees only what they have not claimed.
//
// Invariant: while the file may grow, size <= claimed <= allocated <= length.
type growth struct {
	claimed   atomic.Int64 // bytes that appends may use
	allocated atomic.Int64 // bytes of the file with allocated blocks
	length    atomic.Int64 // the file is no longer; a failed allocation can leave a part of its blocks
	limit     int64        // number of bytes beyond which nothing is allocated in advance

	claimMu sync.Mutex // leaf; held while claimed rises, and while Shrink lowers allocated

	mu       sync.Mutex // held while the length changes; no lock of the log is taken under it
	open     bool       // the file may grow
	extended bool       // Extend may have made the file longer than allocated
}

// begin allows a file to grow that has batches of size bytes, and so many allocated bytes.
func (g *growth) begin(size, allocated int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.reset(allocated)
	g.claimed.Store(min(allocated, claimEnd(size, 0)))
	g.open = true
}

// reset records that the file has exactly n bytes.
func (g *growth) reset(n int64) {
	g.claimed.Store(n)
	g.allocated.Store(n)
	g.length.Store(n)
}

// claimEnd returns where a claim for n bytes at a position should end.
func claimEnd(pos, n int64) int64 {
	end := pos + max(n, ClaimBytes)
	return (end + claimAlign - 1) / claimAlign * claimAlign
}

// claim claims n bytes at a position, and reports whether they are allocated.
func (g *growth) claim(pos, n int64) bool {
	g.claimMu.Lock()
	defer g.claimMu.Unlock()
	allocated := g.allocated.Load()
	if pos+n > allocated {
		return false
	}
	end := min(claimEnd(pos, n), allocated)
	g.claimed.Store(max(end, g.claimed.Load()))
	return true
}

// Claim reports whether n bytes can be appended without an allocation. If so, Shrink leaves that room. It does no I/O.
func (s *Segment) Claim(n int64) bool {
	size := s.size.Load()
	return size+n <= s.growth.claimed.Load() || s.growth.claim(size, n)
}

// Room returns the number of allocated bytes after the batches. Only those that are claimed are certain to stay.
func (s *Segment) Room() int64 { return s.growth.allocated.Load() - s.size.Load() }

// Unclaimed returns how many bytes Shrink would free at most.
func (s *Segment) Unclaimed() int64 { return max(s.growth.length.Load()-s.growth.claimed.Load(), 0) }

// IsAtLimit reports whether the file has all the space that the segment is meant to use.
func (s *Segment) IsAtLimit() bool { return s.growth.allocated.Load() >= s.growth.limit }

// Extend is ExtendBy with the usual claim, and no more space in advance.
func (s *Segment) Extend(n int64) error { return s.ExtendBy(n, ClaimBytes) }

// ExtendExactly is ExtendBy without any space in advance, for a disk on which every block counts.
func (s *Segment) ExtendExactly(n int64) error { return s.ExtendBy(n, 0) }

// ExtendBy claims room for n bytes. If the file must grow for that, it gets step bytes of room if possible. Appends
// may continue meanwhile. On a full disk it returns ErrNoSpace. After EndGrowth it returns ErrGone.
func (s *Segment) ExtendBy(n, step int64) error {
	g := &s.growth
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.open {
		return ErrGone
	}
	size := s.size.Load()
	if g.claim(size, n) {
		return nil
	}
	want := max(size+n, min(size+step, g.limit))
	err := s.allocateLocked(want)
	if errors.Is(err, ErrNoSpace) && size+n < want {
		err = s.allocateLocked(size + n) // use the rest of the limit too
	}
	if err != nil {
		return s.undoLocked(err)
	}
	g.claim(size, n)
	return nil
}

// ExtendAhead gives the segment step bytes of room, as far as its limit allows, and claims none. It has the errors
// of ExtendBy.
func (s *Segment) ExtendAhead(step int64) error {
	g := &s.growth
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.open {
		return ErrGone
	}
	want := min(s.size.Load()+step, g.limit)
	if want <= g.allocated.Load() {
		return nil
	}
	return s.undoLocked(s.allocateLocked(want))
}

// undoLocked frees the blocks that an allocation has got before the disk was full, and returns its error. Any other
// result of the allocation needs no undoing.
func (s *Segment) undoLocked(cause error) error {
	if !errors.Is(cause, ErrNoSpace) {
		return cause
	}
	err := s.truncateLocked(s.growth.allocated.Load())
	if err == nil || vfs.IsShortage(err) { // Shrink tries again after a shortage.
		return cause
	}
	return err
}

func (s *Segment) truncateLocked(size int64) error {
	s.growth.extended = true
	err := s.active.writable.Truncate(max(size, s.size.Load()))
	if err == nil {
		s.growth.length.Store(size)
	}
	return vfs.NoSpace(err)
}

func (s *Segment) allocateLocked(size int64) error {
	g := &s.growth
	g.extended = true
	g.length.Store(max(size, g.length.Load()))
	err := allocate(s.active.file, size)
	if err == nil {
		g.allocated.Store(size)
	}
	return err
}

// Shrink frees the space that is not claimed, and reports whether there was any. Appends may continue meanwhile.
// It does not sync the file, because recovery removes unused space anyway. After EndGrowth it does nothing.
func (s *Segment) Shrink() (had bool, err error) {
	g := &s.growth
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.open {
		return false, nil
	}
	g.claimMu.Lock()
	keep := g.claimed.Load()
	g.allocated.Store(keep)
	g.claimMu.Unlock()
	if g.length.Load() <= keep {
		return false, nil
	}
	return true, s.truncateLocked(keep)
}

// EndGrowth waits for a running Extend, and makes later ones fail. It reports whether the file may
// have more than the published bytes because it was extended.
func (s *Segment) EndGrowth() (extended bool) {
	g := &s.growth
	g.mu.Lock()
	defer g.mu.Unlock()
	g.open = false
	return g.extended
}

// WithLength calls do while Extend cannot change the length of the file. If do fails, it may have left the file longer,
// so Trim will cut it.
func (s *Segment) WithLength(do func() error) error {
	s.growth.mu.Lock()
	defer s.growth.mu.Unlock()
	err := do()
	if err != nil {
		s.growth.extended = true
	}
	return err
}
