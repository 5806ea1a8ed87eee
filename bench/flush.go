package bench

import (
	"cmp"
	"context"
	"errors"
	"os"
	"runtime"
	"runtime/pprof"
	"sync"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/wait"
)

// rawFileBytes is the size of the files that raw flushes write to.
const rawFileBytes = 64 << 20

// rawFile is the file of a reference. It is written from start to end repeatedly, unless it keeps its bytes.
type rawFile struct {
	name  string
	state FileState // Written, or Fresh: preallocated, and created again for each round
	size  int64     // 0: rawFileBytes
	keeps bool      // it grows instead of starting over
	file  *os.File
	pos   int64
}

// keptSuffix ends the name of a reference that keeps its bytes.
const keptSuffix = " kept"

// keptFile returns a file that keeps all bytes of a round, as a log must. Each byte then needs a new page and a new block,
// which costs more than overwriting. The file is preallocated before the round.
func (c *Config) keptFile(name string) rawFile {
	return rawFile{name: name, state: Fresh, size: c.keptBytes(), keeps: true}
}

// keptBytes returns the approximate size of a full round in a log, which adds headers to the bytes that are counted.
func (c *Config) keptBytes() int64 { return c.Bytes + c.Bytes/4 }

func (c *rawFile) open(context.Context) (err error) {
	c.size = cmp.Or(c.size, rawFileBytes)
	if c.state == Fresh {
		c.file, err = makeFile(c.name, c.size)
	} else {
		c.file, err = writtenFile(c.name, c.size)
	}
	c.pos = 0
	return err
}

func (c *rawFile) reset(ctx context.Context) (bool, error) {
	if c.state != Fresh {
		return false, nil
	}
	if err := c.close(); err != nil {
		return false, err
	}
	return false, c.open(ctx)
}

// write writes b after the last write, or at the start if the file is full and need not keep its bytes.
func (c *rawFile) write(b []byte) error {
	if !c.keeps && c.pos+int64(len(b)) > c.size {
		c.pos = 0
	}
	_, err := c.file.WriteAt(b, c.pos)
	c.pos += int64(len(b))
	return err
}

func (c *rawFile) flush(context.Context) error { return datasync(c.file) }
func (c *rawFile) drain(context.Context) error { return datasync(c.file) }

func (c *rawFile) close() error {
	if c.file == nil {
		return nil
	}
	err := errors.Join(c.file.Close(), os.Remove(c.name))
	c.file = nil
	return err
}

// rawWrite does one write per append and no flush.
type rawWrite struct {
	rawFile
	mu sync.Mutex
}

func (r *rawWrite) append(_ context.Context, _ writer, b batch.Batch) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.write(b)
}

// rawFlush does one write and one flush per append.
type rawFlush struct {
	rawFile
	mu sync.Mutex
}

func (r *rawFlush) append(_ context.Context, _ writer, b batch.Batch) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.write(b); err != nil {
		return err
	}
	return datasync(r.file)
}

// groupCommit lets many writers share the flushes of one file. They copy their bytes into
// a buffer and wait. One goroutine writes the buffer, flushes the file, and wakes the
// writers whose bytes were in it.
type groupCommit struct {
	rawFile
	mu      sync.Mutex
	pending []byte
	spare   []byte
	waiting []chan error
	idle    []chan error // of writers that no longer wait; reused
	wake    chan struct{}
	end     chan struct{}
	running sync.WaitGroup
}

func (g *groupCommit) open(ctx context.Context) error {
	if err := g.rawFile.open(ctx); err != nil {
		return err
	}
	g.wake, g.end = make(chan struct{}, 1), make(chan struct{})
	g.running.Go(func() {
		pprof.Do(ctx, pprof.Labels("stage", "group-commit-flusher"), func(context.Context) { g.commit() })
	})
	return nil
}

func (g *groupCommit) append(_ context.Context, _ writer, b batch.Batch) error {
	g.mu.Lock()
	g.pending = append(g.pending, b...)
	var done chan error
	if n := len(g.idle); n > 0 {
		done, g.idle = g.idle[n-1], g.idle[:n-1]
	} else {
		done = make(chan error, 1)
	}
	g.waiting = append(g.waiting, done)
	g.mu.Unlock()
	wait.Notify(g.wake)
	err := <-done
	g.mu.Lock()
	g.idle = append(g.idle, done)
	g.mu.Unlock()
	return err
}

// commit writes and flushes the buffer until close. It runs in its own goroutine.
func (g *groupCommit) commit() {
	var released []chan error
	for {
		select {
		case <-g.end:
			return
		case <-g.wake:
		}
		runtime.Gosched() // lets the writers that were just woken append again
		g.mu.Lock()
		bytes := g.pending
		g.pending, g.spare = g.spare[:0], nil
		released, g.waiting = append(released[:0], g.waiting...), g.waiting[:0]
		g.mu.Unlock()
		if len(released) == 0 {
			g.spare = bytes
			continue
		}
		err := g.write(bytes)
		if err == nil {
			err = datasync(g.file)
		}
		g.mu.Lock()
		g.spare = bytes
		g.mu.Unlock()
		for _, done := range released {
			done <- err
		}
	}
}

func (g *groupCommit) close() error {
	if g.end != nil {
		close(g.end)
		g.running.Wait()
		g.end = nil
	}
	return g.rawFile.close()
}
