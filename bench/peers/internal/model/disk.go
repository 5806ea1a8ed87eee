package model

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// Disk is the model of a slow disk. It delays each flush of the processes that it starts: first
// until a disk of its bandwidth would have written everything that the real disk has received, and
// then by its latency. Flushes that run at the same time share the bandwidth, and their latencies
// overlap. A process that never flushes is not slowed down.
type Disk struct {
	latency        time.Duration
	bytesPerSecond float64               // 0 means that there is no limit.
	written        func() (int64, error) // by the real disk so far

	mu        sync.Mutex
	seen      int64     // the result of written at the last flush
	busyUntil time.Time // when the model has written those bytes
	err       error     // the first failure, after which the delays are wrong
}

// NewDisk returns a model for the disk of a directory. A bandwidth of 0 sets no limit.
func NewDisk(dir string, latency time.Duration, bytesPerSecond float64) (*Disk, error) {
	d := &Disk{latency: latency, bytesPerSecond: bytesPerSecond, written: func() (int64, error) { return 0, nil }}
	if bytesPerSecond > 0 {
		d.written = func() (int64, error) { return BytesWritten(dir) }
	}
	return d, d.Reset()
}

// Reset makes the disk idle, so that a round does not wait for the bytes of the one before. It
// returns the first failure of the model.
func (d *Disk) Reset() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.err == nil {
		d.busyUntil = time.Time{}
		d.seen, d.err = d.written()
	}
	return d.err
}

// fail records the first failure.
func (d *Disk) fail(err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.err == nil {
		d.err = fmt.Errorf("the model of the disk has failed: %w", err)
	}
}

// flushEnd returns when a flush that begins now may return.
func (d *Disk) flushEnd(now time.Time) time.Time {
	written, err := d.written()
	if err != nil {
		d.fail(err)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.busyUntil.Before(now) {
		d.busyUntil = now
	}
	if written > d.seen {
		seconds := float64(written-d.seen) / d.bytesPerSecond
		d.seen, d.busyUntil = written, d.busyUntil.Add(time.Duration(seconds*float64(time.Second)))
	}
	return d.busyUntil.Add(d.latency)
}

// BytesWritten returns how many bytes all programs have written to the block device of a directory
// since the machine started.
func BytesWritten(dir string) (int64, error) {
	var stat unix.Stat_t
	if err := unix.Stat(dir, &stat); err != nil {
		return 0, &os.PathError{Op: "stat", Path: dir, Err: err}
	}
	name := fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(stat.Dev), unix.Minor(stat.Dev))
	text, err := os.ReadFile(name)
	if err != nil {
		return 0, fmt.Errorf("writes to %s cannot be counted; choose a directory on ext4 or XFS: %w", dir, err)
	}
	const sectorsField, sectorBytes = 6, 512
	fields := strings.Fields(string(text))
	if len(fields) <= sectorsField {
		return 0, fmt.Errorf("%s has only %d fields", name, len(fields))
	}
	sectors, err := strconv.ParseInt(fields[sectorsField], 10, 64)
	return sectors * sectorBytes, err
}
