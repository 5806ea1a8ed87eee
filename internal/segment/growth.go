package segment

import (
	"errors"
	"sync"
	"sync/atomic"
)

// Steps in which the file of an active segment grows. An idle partition must use little
// disk space, and a busy one must extend its file rarely.
const (
	allocateFirst = 32 << 10
	allocateMax   = 16 << 20
	// MarkerReserve is the space at the end of the allocated bytes that is reserved for
	// markers and decisions, so that transactions can end on a full disk.
	MarkerReserve = 4 << 10
	// aheadBytes is the room below which a large segment should be extended in the background.
	aheadBytes = allocateMax / 4
)

// growth owns the length of the file of an active segment. It has a lock of its own, so that the
// file can be extended without the append lock of the log.
type growth struct {
	allocated atomic.Int64 // bytes of the file with allocated blocks, a limit for appends
	limit     int64        // number of bytes beyond which nothing is allocated in advance

	mu       sync.Mutex // held while the length changes; no lock of the log is taken under it
	open     bool       // the file may grow
	extended bool       // Extend may have made the file longer than allocated
}

// begin allows a file with so many allocated bytes to grow.
func (g *growth) begin(allocated int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.allocated.Store(allocated)
	g.open = true
}

// Room returns the number of bytes that can be appended before the file must grow.
func (s *Segment) Room() int64 { return s.growth.allocated.Load() - s.size.Load() }

// Extend makes Room at least n, in steps that grow with the segment. Appends may continue meanwhile.
// On a full disk it returns ErrNoSpace and changes nothing. After EndGrowth it returns ErrGone.
func (s *Segment) Extend(n int64) error {
	g := &s.growth
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.open {
		return ErrGone
	}
	size := s.size.Load()
	if size+n <= g.allocated.Load() {
		return nil
	}
	step := min(max(size, allocateFirst), allocateMax)
	want := max(size+n, min(size+step, g.limit))
	g.extended = true
	err := allocate(s.active.file, want)
	if errors.Is(err, ErrNoSpace) && size+n < want {
		want = size + n // use the rest of the limit too
		err = allocate(s.active.file, want)
	}
	if err == nil {
		g.allocated.Store(want)
	}
	return err
}

// IsRunningOut reports whether the segment is large and has less room than aheadBytes. last is set
// if it has reached its limit, so that a new segment is needed next.
func (s *Segment) IsRunningOut() (out, last bool) {
	size, allocated := s.size.Load(), s.growth.allocated.Load()
	out = size >= allocateMax-aheadBytes && allocated-size < aheadBytes
	return out, out && allocated >= s.growth.limit
}

// RoomAhead returns the room to which a segment that is running out should be extended.
func (s *Segment) RoomAhead() int64 { return min(aheadBytes, s.growth.limit-s.size.Load()) }

// EndGrowth waits for a running Extend, and makes later ones fail. It reports whether the file may
// have more than the published bytes because it was extended.
func (s *Segment) EndGrowth() (extended bool) {
	g := &s.growth
	g.mu.Lock()
	defer g.mu.Unlock()
	g.open = false
	return g.extended
}

// WithLength calls do while Extend cannot change the length of the file.
func (s *Segment) WithLength(do func() error) error {
	s.growth.mu.Lock()
	defer s.growth.mu.Unlock()
	return do()
}
