package segment

import (
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/internal/vfs"
)

// This file has the reads of a few bytes. A mapping halves their cost, but only if they do not each ask the kernel whether
// their page is cached. A page fault that waits for the disk holds its processor, and with it the garbage collector. So a
// log uses pread unless all of this holds:
//
//   - It has many such reads. Only every peeksPerCheck-th pread checks its window, and only if those came within trustTime.
//   - The window was wholly cached at most trustTime ago.
//   - No check has missed a page of the log within trustTime. In a log that is larger than memory, the next checks miss
//     one again.
const (
	peeksPerCheck = 128
	trustTime     = time.Second
)

// Peeks decides how the segments of one log serve Peek. The zero value is ready, and safe for concurrent use.
type Peeks struct {
	preads atomic.Uint32
	// These are results of trustClock.
	busyUntil atomic.Int64 // when it is too late for the next check
	coldUntil atomic.Int64
}

// cachedBytes are those from the start of a window on that a check has found in the page cache.
type cachedBytes struct {
	b     []byte
	until int64 // a result of trustClock
}

// trustClock returns nanoseconds of the monotonic clock.
func (f *Files) trustClock() int64 { return int64(time.Since(f.created)) }

// Peek copies published bytes from pos on to dst, and returns their number, which is too small after an error. It verifies
// nothing. With nil for p it maps nothing.
func (s *Segment) Peek(dst []byte, pos int64, p *Peeks) int {
	dst = dst[:max(min(int64(len(dst)), s.Size()-pos), 0)]
	mayMap := p != nil && s.env.Files != nil && s.env.Files.limits.Count > 0
	if mayMap && s.peekMapped(dst, pos, p) {
		return len(dst)
	}
	h, err := s.Acquire()
	if err != nil {
		return 0
	}
	n, _ := h.File.ReadAt(dst, pos) // The caller's next read names the error.
	if mayMap && p.preads.Add(1)%peeksPerCheck == 0 {
		s.checkWindow(h, pos, p)
	}
	_ = h.Release() // It closes only a file that is given up.
	return n
}

// peekMapped fills dst from a window that is trusted, and reports whether it has done so.
func (s *Segment) peekMapped(dst []byte, pos int64, p *Peeks) bool {
	from := pos % s.env.Files.limits.Stride
	w := s.windows.find(pos - from)
	if w == nil {
		return false
	}
	cached := w.cached.Load()
	if cached == nil || from+int64(len(dst)) > int64(len(cached.b)) {
		return false
	}
	now := s.env.Files.trustClock()
	if now >= cached.until || now < p.coldUntil.Load() || !w.acquire() {
		return false
	}
	defer w.Release()
	if copyMapped(dst, cached.b[from:]) != nil {
		p.coldUntil.Store(now + int64(trustTime))
		return false
	}
	return true
}

func copyMapped(dst, mapped []byte) (err error) {
	defer vfs.CatchFault(vfs.ExpectFault(), &err)
	copy(dst, mapped)
	return nil
}

// checkWindow asks the kernel whether the window with a position is cached.
func (s *Segment) checkWindow(h *Handle, pos int64, p *Peeks) {
	now := s.env.Files.trustClock()
	until := now + int64(trustTime)
	if p.busyUntil.Swap(until) <= now || now < p.coldUntil.Load() {
		return
	}
	stride := s.env.Files.limits.Stride
	start := pos - pos%stride
	end := s.buffer.Load().Filed(min(s.Size(), start+stride))
	if pos >= end {
		return
	}
	w := s.window(h, start, 0)
	if w == nil {
		return
	}
	defer w.Release()
	b, err := w.mapped.Load(start, end-start)
	if err != nil {
		p.coldUntil.Store(until)
	}
	w.cached.Store(&cachedBytes{b, until})
}
