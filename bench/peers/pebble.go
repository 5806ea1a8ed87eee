//go:build !few

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/record"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/wal"
	"github.com/prometheus/client_golang/prometheus"
)

// pebbleFile is the size at which a log file ends: that of a memtable of CockroachDB.
const pebbleFile = 64 << 20

// pebbleLog is the log of Pebble, used as its commit pipeline does.
type pebbleLog struct {
	dir     string
	flush   bool
	manager wal.Manager
	queue   chan struct{} // limits the appends that wait for a flush
	waits   []pebbleWait  // by writer

	mu     sync.Mutex
	number wal.NumWAL
	writer wal.Writer
	first  wal.NumWAL // after the last trim
}

// pebbleWait is where a writer waits for a flush.
type pebbleWait struct {
	done sync.WaitGroup
	err  error
}

type noEvents struct{}

func (noEvents) LogCreated(wal.CreateInfo) {}

// noLogger leaves out what is not an error.
type noLogger struct{}

func (noLogger) Infof(string, ...any)                {}
func (noLogger) Errorf(format string, values ...any) { fmt.Fprintf(os.Stderr, format+"\n", values...) }
func (noLogger) Fatalf(format string, values ...any) { panic(fmt.Sprintf(format, values...)) }

func openPebble(ctx context.Context, dir string, w *work) (subject, error) {
	p := &pebbleLog{dir: dir, flush: w.Flush, queue: make(chan struct{}, record.SyncConcurrency-1), waits: make([]pebbleWait, w.Writers)}
	primary := wal.Dir{FS: vfs.Default, Dirname: dir}
	logs, err := wal.Scan(primary)
	if err != nil {
		return nil, err
	}
	for _, l := range logs { // Pebble has to apply it again
		if err := readPebble(ctx, l, func([]byte) {}); err != nil {
			return nil, err
		}
		p.number = l.Num
	}
	p.manager, err = wal.Init(wal.Options{
		Primary: primary, MinUnflushedWALNum: p.number + 1, MaxNumRecyclableLogs: 3,
		PreallocateSize: func() int { return pebbleFile + pebbleFile/10 }, MinSyncInterval: func() time.Duration { return 0 },
		FsyncLatency: prometheus.NewHistogram(prometheus.HistogramOpts{}),
		QueueSemChan: p.queue, Logger: noLogger{}, EventListener: noEvents{}, WriteWALSyncOffsets: func() bool { return true },
	}, logs)
	if err != nil {
		return nil, err
	}
	return p, p.next()
}

// next begins another file. Those before the last trim are used again.
func (p *pebbleLog) next() (err error) {
	if p.writer != nil {
		if _, err := p.writer.Close(); err != nil {
			return err
		}
	}
	p.number++
	p.writer, err = p.manager.Create(p.number, 0)
	return err
}

func (p *pebbleLog) append(_ context.Context, writer int, value []byte) error {
	return p.write(writer, value, p.flush)
}

func (p *pebbleLog) catchUp() error { return p.write(0, []byte{0}, true) }

func (p *pebbleLog) write(writer int, value []byte, flush bool) error {
	wait := &p.waits[writer]
	var o wal.SyncOptions
	if flush {
		p.queue <- struct{}{}
		wait.done.Add(1)
		o = wal.SyncOptions{Done: &wait.done, Err: &wait.err}
	}
	p.mu.Lock()
	size, err := p.writer.WriteRecord(value, o, nil)
	if err == nil && size >= pebbleFile {
		if err = p.next(); err == nil && p.number-p.first > 2 {
			err = p.obsolete(p.number - 1) // its memtables were written
		}
	}
	p.mu.Unlock()
	if err != nil {
		return err
	}
	wait.done.Wait()
	return wait.err
}

// obsolete lets the files before a number be used again.
func (p *pebbleLog) obsolete(before wal.NumWAL) error {
	remove, err := p.manager.Obsolete(before, false)
	for _, l := range remove {
		err = errors.Join(err, os.Remove(l.Path))
	}
	return err
}

func (p *pebbleLog) finish(context.Context) error { return nil }

func (p *pebbleLog) trim(context.Context) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.next(); err != nil {
		return err
	}
	p.first = p.number
	return p.obsolete(p.number)
}

func (p *pebbleLog) read(ctx context.Context, each func(value []byte)) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.next(); err != nil { // a log that is written cannot be read
		return err
	}
	logs, err := wal.Scan(wal.Dir{FS: vfs.Default, Dirname: p.dir})
	if err != nil {
		return err
	}
	for _, l := range logs {
		if l.Num >= p.first && l.Num < p.number {
			if err := readPebble(ctx, l, each); err != nil {
				return err
			}
		}
	}
	return nil
}

// readPebble reads a log without the batches that Pebble's own reader expects in it.
func readPebble(ctx context.Context, l wal.LogicalLog, each func(value []byte)) error {
	files, name := l.SegmentLocation(0)
	f, err := files.Open(name, vfs.SequentialReadsOption)
	if err != nil {
		return err
	}
	defer f.Close()
	r, value := numbered(record.NewReader, f, uint64(l.Num)), []byte(nil)
	for ctx.Err() == nil {
		one, err := r.Next()
		if err == nil {
			value, err = readInto(value[:0], one)
		}
		if errors.Is(err, io.EOF) || record.IsInvalidRecord(err) { // the end of a file that was used before, or of a killed process
			return nil
		} else if err != nil {
			return err
		}
		each(value)
	}
	return ctx.Err()
}

// numbered calls open with a number of a type that has no exported name.
func numbered[N ~uint64](open func(io.Reader, N) *record.Reader, r io.Reader, number uint64) *record.Reader {
	return open(r, N(number))
}

// readInto appends what a reader has to b.
func readInto(b []byte, r io.Reader) ([]byte, error) {
	for {
		if len(b) == cap(b) {
			b = append(b, 0)[:len(b)]
		}
		n, err := r.Read(b[len(b):cap(b)])
		if b = b[:len(b)+n]; errors.Is(err, io.EOF) {
			return b, nil
		} else if err != nil {
			return b, err
		}
	}
}

func (p *pebbleLog) close() error {
	_, err := p.writer.Close()
	return errors.Join(err, p.manager.Close())
}
