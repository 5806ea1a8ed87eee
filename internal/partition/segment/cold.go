package segment

import (
	"context"

	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/vfs"
)

// coldBytesMin is the size of the smallest read that brings its bytes into the page cache. A smaller one is faster by pread.
const coldBytesMin = 256 << 10

// AwaitReadAhead waits until no goroutine reads ahead. They change nothing, so it gives up silently when ctx ends.
func (f *Files) AwaitReadAhead(ctx context.Context) {
	if wait.Lock(ctx, &f.aheadMu) == nil {
		f.aheadMu.Unlock()
	}
}

// load is Load of the window. If many bytes are not cached, it first brings them into the page cache, which saves a copy.
//
// A consumer that catches up will ask for the following bytes next. The kernel reads ahead only by a fixed amount, so the
// disk would be idle for most of the time in which the bytes are verified and sent. A goroutine therefore reads as many
// bytes again meanwhile. MADV_WILLNEED needs no goroutine, but it fills the cache with single pages, which costs as much
// as it gains.
func (s *Segment) load(h *Handle, w *Window, pos, n int64) ([]byte, error) {
	b, err := w.mapped.Load(pos, n)
	if n < coldBytesMin {
		return b, err
	}
	aheadEnd := s.windows.aheadEnd.Load()
	isCatchingUp := err == vfs.ErrCold || (pos < aheadEnd && aheadEnd <= pos+2*n)
	if err == vfs.ErrCold {
		vfs.ReadIn(h.logFile(), pos, n)
		b, err = w.mapped.Load(pos, n)
	}
	if err == nil && isCatchingUp {
		s.readAhead(pos+n, n)
	}
	return b, err
}

// readAhead starts to bring up to n bytes at pos into the page cache, unless too many such reads are running.
func (s *Segment) readAhead(pos, n int64) {
	files := s.env.Files
	end := s.buffer.Load().Filed(min(pos+n, s.Size()))
	if end <= pos || int(files.aheadReads.Load()) >= files.limits.AheadReads || !files.aheadMu.TryRLock() {
		return
	}
	files.aheadReads.Add(1)
	s.windows.aheadEnd.Store(end)
	go func() {
		defer files.aheadMu.RUnlock()
		defer files.aheadReads.Add(-1)
		if h, err := s.Acquire(); err == nil { // The reader gets an error itself.
			vfs.ReadIn(h.logFile(), pos, end-pos)
			_ = h.Release() // The file was only read.
		}
	}()
}
