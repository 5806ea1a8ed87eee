// Package freeing frees the blocks of removed segments in the background.
//
// A file system can take a second to free a large file, and the flushes of appends wait meanwhile. So a large segment
// is kept open while it is removed, and only loses its name. One goroutine then shortens it in small steps at the
// work.Pace, without any lock of a log. If the process ends, the file system frees the rest.
//
// Releasing the log's lock first would not be enough, because the flushes wait for the disk too. The rule lies in the
// file system that the logs and the catalog use, so it covers every way in which a segment of more than 2 MiB is
// removed. Keeping the file under another name would need no descriptor, but its records would stay in the directory,
// also after a crash.
//
// A file is shortened only if its removal is durable, if it has no other link, and if the kernel grants a write lease,
// which shows that no process has it open or mapped; see vfs.CheckOrphan. Counting the store's own readers would miss a
// backup or oncelog dump. Linux gives that proof on ext4, XFS, btrfs and F2FS. Elsewhere, and behind a program's
// wrapper of the files, the goroutine frees each file in one piece.
//
// The pace changes in these situations:
//
//   - If it would need more than 10 seconds, the pauses shrink as far as necessary.
//   - If those 10 seconds are over, if the files hold more than the disk has left, or if they take half of their
//     descriptors, steps have 64 MiB and no pauses.
//   - If an operation finds no space or no descriptor, or the store is closed, all files are freed at once.
//   - If the disk is full or remote, the log is recovering, or the files take all their descriptors, the removal itself
//     frees the file.
//   - With Options.Manual, the caller frees the file in one piece, after it has released the log.
//
// The cost is that space returns up to 10 seconds later, and that the files take up to 1,024 descriptors, or a
// sixteenth of the process's limit. A truncation still frees the end of the segment that it cuts in one piece, because
// that file keeps its name.
package freeing

import (
	"context"
	"errors"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/basics/work"
	"github.com/oncelog/oncelog/internal/vfs"
)

const (
	// patience is how long after its removal a file should be freed. The pauses shrink as far as that needs.
	patience = 10 * time.Second
	// hurriedSteps is how many steps are taken at once in a hurry.
	hurriedSteps = 8
	// lookPause is the time between two looks at files that may not be shortened yet.
	lookPause = 20 * time.Millisecond
)

// stepBytes is what one step frees, usually 8 MiB. It is the largest size of a folio in Linux's page cache, and every
// step ends at a multiple of it. A cut inside a folio would zero bytes that sendfile has left in a socket.
var stepBytes = int64(os.Getpagesize()) << 11

// Freer holds removed files until their blocks are freed. It is safe for concurrent use.
type Freer struct {
	// Set by New.
	added chan struct{} // has a token after a file was added
	turn  *wait.Turn    // held during a step

	backlog atomic.Int64 // the bytes of all files

	mu        sync.Mutex // leaf; guards all below
	files     []*file    // oldest first; the goroutine that takes one out closes it
	hasGained bool       // a file was added since the last FreeAll
	isClosed  bool
}

// file is a removed file that is still open.
type file struct {
	vfs.File
	from     *deferringFS
	deadline time.Time
	size     int64 // changed only during a step

	// Guarded by Freer.mu.
	dir     string // whose next sync makes the removal durable
	removal removal
}

// removal is what is known about the removal of a name.
type removal uint8

const (
	unsynced removal = iota
	durable
	inDoubt // The sync has failed, and a later one proves nothing.
)

// New returns a Freer. Its owner either runs Serve, or calls FreeNow after it has released its locks.
func New() *Freer { return &Freer{added: make(chan struct{}, 1), turn: wait.NewTurn()} }

// Serve frees files until ctx ends. The result of flushes must change whenever appends are flushed.
func (f *Freer) Serve(ctx context.Context, flushes func() int64) {
	for {
		select {
		case <-f.added:
		case <-ctx.Done():
			return
		}
		pace := work.NewPace(flushes)
		for len(f.list()) > 0 && wait.Sleep(ctx, lookPause) == nil {
			for _, h := range f.list() {
				f.free(ctx, &pace, h)
			}
		}
	}
}

func (f *Freer) list() []*file {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.files)
}

// free takes steps until a file is freed, or may not be shortened yet.
func (f *Freer) free(ctx context.Context, pace *work.Pace, h *file) {
	for ctx.Err() == nil {
		bytes := stepBytes
		left := f.timeLeft(h)
		if left <= 0 {
			bytes *= hurriedSteps
		}
		began := time.Now()
		if !f.step(h, bytes) {
			return
		}
		now := time.Now()
		stepsLeft := max(f.backlog.Load()/stepBytes, int64(len(f.list())), 1)
		affordable := left/time.Duration(stepsLeft) - now.Sub(began)
		if pause := min(pace.Pause(began, now), affordable); pause > 0 {
			_ = wait.Sleep(ctx, pause) // The loop ends with ctx.
		}
	}
}

// timeLeft returns the time in which the backlog should be freed, beginning with h. There is none if descriptors are
// running out, or if the backlog is more than what the disk has left.
func (f *Freer) timeLeft(h *file) time.Duration {
	dir, _, _ := f.state(h)
	if openFiles.Load() > openFilesMax()/2 || h.from.lacks(dir, f.backlog.Load()) {
		return 0
	}
	return time.Until(h.deadline)
}

// state returns the guarded fields of a file, and whether the Freer still holds it.
func (f *Freer) state(h *file) (dir string, r removal, isHeld bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return h.dir, h.removal, slices.Contains(f.files, h)
}

// step frees up to bytes of a file, or closes it if it cannot be shortened. It returns false if it has done neither.
func (f *Freer) step(h *file, bytes int64) bool {
	_ = f.turn.Lock(context.Background()) // Only the context could fail it.
	defer f.turn.Unlock()
	_, r, isHeld := f.state(h)
	if !isHeld {
		return false
	}
	err := vfs.CheckOrphan(h.File)
	isEarly := r == unsynced || errors.Is(err, vfs.ErrInUse)
	if isEarly && time.Now().Before(h.deadline) {
		return false
	}
	rest := (h.size - 1) / bytes * bytes
	mayShorten := r == durable && err == nil && rest > 0
	if mayShorten && h.Truncate(rest) == nil { // After an error, closing the file frees its blocks.
		f.backlog.Add(rest - h.size)
		h.size = rest
		return true
	}
	f.mu.Lock()
	f.files = slices.DeleteFunc(f.files, func(other *file) bool { return other == h })
	f.mu.Unlock()
	f.close(h)
	return true
}

// add takes over a file that has lost its name.
func (f *Freer) add(h *file) {
	f.backlog.Add(h.size)
	f.mu.Lock()
	isClosed := f.isClosed
	if !isClosed {
		f.files = append(f.files, h)
		f.hasGained = true
	}
	f.mu.Unlock()
	if isClosed {
		f.close(h)
	}
	wait.Notify(f.added)
}

func (f *Freer) close(h *file) {
	_ = h.Close() // The file is removed, so an error loses nothing.
	f.backlog.Add(-h.size)
	openFiles.Add(-1)
}

// Backlog returns how many bytes FreeAll would free.
func (f *Freer) Backlog() int64 { return f.backlog.Load() }

// FreeNow closes all files on the caller's goroutine. It is for a Freer without Serve, and waits for no other call.
func (f *Freer) FreeNow() {
	if f.Backlog() == 0 {
		return
	}
	f.mu.Lock()
	files := f.files
	f.files = nil
	f.mu.Unlock()
	for _, h := range files {
		f.close(h)
	}
}

// FreeAll frees all files at once, for an operation that lacks space or descriptors. It reports whether any file was
// freed since the last call, because Serve may have done that right after the operation failed.
func (f *Freer) FreeAll() bool {
	_ = f.turn.Lock(context.Background()) // Only the context could fail it.
	defer f.turn.Unlock()
	f.mu.Lock()
	hasGained := f.hasGained
	f.hasGained = false
	f.mu.Unlock()
	f.FreeNow()
	return hasGained
}

// Close frees all files. Those that are removed later are freed at once.
func (f *Freer) Close() {
	f.mu.Lock()
	f.isClosed = true
	f.mu.Unlock()
	f.FreeAll()
}
