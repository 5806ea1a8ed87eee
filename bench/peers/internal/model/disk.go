package model

import (
	"errors"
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
// overlap. The time that the real disk has spent on the bytes counts as part of the model's. A process
// that never flushes is not slowed down.
type Disk struct {
	latency        time.Duration
	bytesPerSecond float64                  // 0 means that there is no limit.
	count          func() (counters, error) // of the real disk

	mu        sync.Mutex
	seen      counters  // at the last flush
	busyUntil time.Time // when the model has written those bytes
	err       error     // the first failure, after which the delays are wrong
}

// NewDisk returns a model for the disk of a directory. A bandwidth of 0 sets no limit.
func NewDisk(dir string, latency time.Duration, bytesPerSecond float64) (*Disk, error) {
	d := &Disk{latency: latency, bytesPerSecond: bytesPerSecond, count: func() (counters, error) { return counters{}, nil }}
	if bytesPerSecond > 0 {
		d.count = func() (counters, error) { return readCounters(dir) }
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
		d.seen, d.err = d.count()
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
	c, err := d.count()
	if err != nil {
		d.fail(err)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if c.written > d.seen.written {
		began := latest(d.busyUntil, now.Add(d.seen.busy-c.busy))
		seconds := float64(c.written-d.seen.written) / d.bytesPerSecond
		d.seen, d.busyUntil = c, began.Add(time.Duration(seconds*float64(time.Second)))
	}
	return latest(d.busyUntil, now).Add(d.latency)
}

func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// counters are the totals of a block device since the machine started.
type counters struct {
	written int64         // in bytes
	busy    time.Duration // with any request
}

// BytesWritten returns how many bytes all programs have written to the block device of a directory
// since the machine started.
func BytesWritten(dir string) (int64, error) {
	c, err := readCounters(dir)
	return c.written, err
}

func readCounters(dir string) (counters, error) {
	var stat unix.Stat_t
	if err := unix.Stat(dir, &stat); err != nil {
		return counters{}, &os.PathError{Op: "stat", Path: dir, Err: err}
	}
	name := fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(stat.Dev), unix.Minor(stat.Dev))
	text, err := os.ReadFile(name)
	if err != nil {
		return counters{}, fmt.Errorf("writes to %s cannot be counted; choose a directory on ext4 or XFS: %w", dir, err)
	}
	const sectorsField, busyField, sectorBytes = 6, 9, 512
	fields := strings.Fields(string(text))
	if len(fields) <= busyField {
		return counters{}, fmt.Errorf("%s has only %d fields", name, len(fields))
	}
	sectors, sectorsErr := strconv.ParseInt(fields[sectorsField], 10, 64)
	busy, busyErr := strconv.ParseInt(fields[busyField], 10, 64)
	return counters{sectors * sectorBytes, time.Duration(busy) * time.Millisecond}, errors.Join(sectorsErr, busyErr)
}
