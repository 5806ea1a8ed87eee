package main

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

// progress shows the progress of long work. It prints nothing in the first second, and only if
// standard error is a terminal. The zero value prints nothing. It is safe for concurrent use:
// a store reads several partitions at once.
type progress struct {
	w       io.Writer // nil: silent
	started time.Time
	total   int64 // 0: unknown; set before the work
	columns int   // of the terminal

	mu    sync.Mutex // guards all below, and writing
	shown time.Time
	bytes int64 // done
}

// newProgress returns the progress of work that starts now.
func newProgress(stderr io.Writer) *progress {
	p := &progress{started: time.Now()}
	if p.columns = terminalWidth(stderr); p.columns > 0 && os.Getenv("TERM") != "dumb" {
		p.w = stderr
	}
	return p
}

// add adds n processed bytes of the file with that name.
func (p *progress) add(name string, n int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.bytes += n
	if !p.due() {
		return
	}
	rate := float64(p.bytes) / (1 << 20) / p.shown.Sub(p.started).Seconds()
	if p.total > 0 {
		p.show("%3d%%  %.0f MiB  %.0f MiB/s  %s", 100*min(p.bytes, p.total)/p.total, float64(p.bytes)/(1<<20), rate, name)
		return
	}
	p.show("%.0f MiB  %.0f MiB/s  %s", float64(p.bytes)/(1<<20), rate, name)
}

// step shows that n of total partitions are done.
func (p *progress) step(name string, n, total int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.due() {
		p.show("%s: %d of %d partitions", name, n, total)
	}
}

// text shows what is being measured.
func (p *progress) text(text string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.w == nil {
		return
	}
	p.shown = time.Now()
	p.show("%s", text)
}

// show replaces the displayed line. It shortens the text to the width of the terminal, because
// a wrapped line could not be replaced.
func (p *progress) show(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	if p.columns > 1 {
		text = fmt.Sprintf("%.*s", p.columns-1, text)
	}
	fmt.Fprint(p.w, "\r\x1b[K", text)
}

// due reports whether the progress should be shown now. The caller must do it then.
func (p *progress) due() bool {
	if p.w == nil {
		return false
	}
	now := time.Now()
	if now.Sub(p.started) < progressAfter || now.Sub(p.shown) < progressEvery {
		return false
	}
	p.shown = now
	return true
}

// done clears the line for the next output.
func (p *progress) done() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.w != nil && !p.shown.IsZero() {
		fmt.Fprint(p.w, "\r\x1b[K")
	}
}
