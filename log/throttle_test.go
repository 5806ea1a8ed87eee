package log

import (
	"context"
	"errors"
	"io/fs"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/vfs"
)

// slowDisk takes time for each byte of a segment that a sync or a step writes. It has one segment.
type slowDisk struct {
	vfs.FS
	mu            sync.Mutex
	size, written int64
	largest       int64 // the most that was written at once
	dirtiest      int64 // the most that was waiting
}

const slowDiskRate = 100e6

type slowFile struct {
	vfs.File
	disk *slowDisk
}

func (d *slowDisk) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := d.FS.OpenFile(name, flag, perm)
	if err != nil || !strings.HasSuffix(name, ".log") {
		return f, err
	}
	return slowFile{f, d}, nil
}

// WriteVAt drops the bytes, because the tests write more than should be kept in memory, and read nothing.
func (f slowFile) WriteVAt(bufs [][]byte, pos int64) (n int, _ error) {
	for _, b := range bufs {
		n += len(b)
	}
	d := f.disk
	d.mu.Lock()
	defer d.mu.Unlock()
	d.size = pos + int64(n)
	d.dirtiest = max(d.dirtiest, d.size-d.written)
	return n, nil
}

func (f slowFile) Allocate(int64) error { return nil }
func (f slowFile) Datasync() error      { return f.SyncRange(0, 1<<40) }

func (f slowFile) SyncRange(pos, n int64) error {
	d := f.disk
	d.mu.Lock()
	n = max(min(pos+n, d.size)-d.written, 0)
	d.written, d.largest = d.written+n, max(d.largest, n)
	d.mu.Unlock()
	time.Sleep(time.Duration(float64(n) / slowDiskRate * float64(time.Second)))
	return nil
}

const throttleAllowance, throttleLimit = 16 << 20, 256 << 20

// throttledBed returns a log on a slow disk that is flushed again and again, as by the checkpoints of a store.
func throttledBed(t *testing.T) (*bed, *slowDisk) {
	b := newDirectBed(t, Config{Durability: DurabilityOS})
	_, err := b.l.Close(t.Context())
	succeed(t, err)
	disk, w := &slowDisk{FS: b.fs}, NewWorkers(1)
	workersInside{w}.Throttle(throttleAllowance, throttleLimit)
	b.o.FS, b.o.Workers, b.o.Events = disk, w, nil
	b.open()
	var flusher sync.WaitGroup
	flusher.Go(func() {
		for ; t.Context().Err() == nil; time.Sleep(10 * time.Millisecond) {
			if err := b.l.flush(); err != nil {
				t.Error(err)
			}
		}
	})
	t.Cleanup(func() {
		flusher.Wait()
		w.Close()
		succeed(t, b.l.Abandon())
	})
	return b, disk
}

// outrun appends a batch at ten times the rate of the disk, and returns how long the append itself took.
func (b *bed) outrun(v batch.Batch) time.Duration {
	time.Sleep(time.Duration(float64(len(v)) / (10 * slowDiskRate) * float64(time.Second)))
	began := time.Now()
	if _, err := b.l.Append(context.Background(), v, AppendOptions{}); err != nil {
		b.t.Fatal(err)
	}
	return time.Since(began)
}

func TestThrottle_SlowsAFastWriterEvenly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, disk := throttledBed(t)
		v := valueOf(200 << 10)
		var longest time.Duration
		for range 4500 {
			longest = max(longest, b.outrun(v))
		}
		disk.mu.Lock()
		defer disk.mu.Unlock()
		if longest == 0 || longest > 20*time.Millisecond {
			t.Errorf("the longest append took %v, want short pauses", longest)
		}
		if disk.dirtiest > throttleAllowance+throttleLimit || disk.largest > 17<<20 {
			t.Errorf("up to %d MiB waited for the disk, which got up to %d MiB at once", disk.dirtiest>>20, disk.largest>>20)
		}
		if flushes := b.l.metrics.flushes.Load(); flushes < 2 {
			t.Errorf("only %d flushes have caught up with the appends", flushes)
		}
	})
}

func TestThrottle_PauseEndsWithItsContextAndSparesMarkers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, _ := throttledBed(t)
		v := valueOf(200 << 10)
		for b.l.throttle().Pause(&b.l.gate) == 0 {
			b.outrun(v)
		}
		began, end := time.Now(), b.l.Frontiers().LogEnd
		marker := batch.Marker{Producer: batch.Producer{ID: 1}, Commit: true}
		if _, err := b.l.AppendMarker(t.Context(), marker, MarkerOptions{}); err != nil || time.Since(began) > 0 {
			t.Errorf("a marker returned %v after %v", err, time.Since(began))
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Microsecond)
		defer cancel()
		if _, err := b.l.Append(ctx, v, AppendOptions{}); !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, ErrOutcomeUnknown) {
			t.Errorf("an append during the pause returned %v, want a refusal by its context", err)
		}
		if b.outrun(v); b.l.Frontiers().LogEnd != end+2 {
			t.Errorf("the log ends at %d, want %d", b.l.Frontiers().LogEnd, end+2)
		}
	})
}
