package ui

import (
	"fmt"
	"io"
	"os"
	"sync"
	"time"
)

// Delay before progress is shown first, and between updates.
const (
	progressAfter = time.Second
	progressEvery = 200 * time.Millisecond
)

// Progress shows the progress of long work. It prints nothing in the first second, and only if
// standard error is a terminal. The zero value prints nothing. It is safe for concurrent use:
// a store reads several partitions at once.
type Progress struct {
	W       io.Writer // nil: silent
	Started time.Time
	Total   int64 // 0: unknown; set before the work
	columns int   // of the terminal

	mu    sync.Mutex // guards all below, and writing
	shown time.Time
	bytes int64 // done
}

// NewProgress returns the progress of work that starts now.
func NewProgress(stderr io.Writer) *Progress {
	p := &Progress{Started: time.Now()}
	if p.columns = TerminalWidth(stderr); p.columns > 0 && os.Getenv("TERM") != "dumb" {
		p.W = rawWriter(stderr)
	}
	return p
}

// Silent reports whether nothing is shown.
func (p *Progress) Silent() bool { return p.W == nil }

// Add adds n processed bytes of the file with that name.
func (p *Progress) Add(name string, n int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.bytes += n
	if !p.due() {
		return
	}
	rate := float64(p.bytes) / (1 << 20) / p.shown.Sub(p.Started).Seconds()
	if p.Total > 0 {
		p.show("%3d%%  %.0f MiB  %.0f MiB/s  %s", 100*min(p.bytes, p.Total)/p.Total, float64(p.bytes)/(1<<20), rate, name)
		return
	}
	p.show("%.0f MiB  %.0f MiB/s  %s", float64(p.bytes)/(1<<20), rate, name)
}

// Share shows that done of total bytes of something are processed.
func (p *Progress) Share(name string, done, total int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.due() {
		p.show("%3d%%  %s of %s  %s", 100*min(done, total)/max(total, 1), SizeText(done), SizeText(total), name)
	}
}

// Step shows that n of total partitions are done.
func (p *Progress) Step(name string, n, total int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.due() {
		p.show("%s: %d of %d partitions", name, n, total)
	}
}

// Text shows what is being measured.
func (p *Progress) Text(text string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.W == nil {
		return
	}
	p.shown = time.Now()
	p.show("%s", text)
}

// show replaces the displayed line. It shortens the text to the width of the terminal, because
// a wrapped line could not be replaced.
func (p *Progress) show(format string, args ...any) {
	text := InertLine(fmt.Sprintf(format, args...))
	if p.columns > 1 {
		text = fmt.Sprintf("%.*s", p.columns-1, text)
	}
	fmt.Fprint(p.W, "\r\x1b[K", text)
}

// due reports whether the progress should be shown now. The caller must do it then.
func (p *Progress) due() bool {
	if p.W == nil {
		return false
	}
	now := time.Now()
	if now.Sub(p.Started) < progressAfter || now.Sub(p.shown) < progressEvery {
		return false
	}
	p.shown = now
	return true
}

// Done clears the line for the next output.
func (p *Progress) Done() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.W != nil && !p.shown.IsZero() {
		fmt.Fprint(p.W, "\r\x1b[K")
	}
}
