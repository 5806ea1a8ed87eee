package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/oncelog/oncelog/internal/test/loopdisk"
)

const (
	// diskBytes is the size of a disk. Only what is written takes memory.
	diskBytes = 4 << 30
	// volumeMax is what a round may produce, so that both copies fit with the free space that a node needs.
	volumeMax = 1 << 30

	pollInterval = 10 * time.Millisecond
	// idleTime is how long the disks must not write before they count as idle. A control group releases the writes
	// that it has delayed every 100 ms.
	idleTime = 500 * time.Millisecond
)

// disk is the file system of a node, with a limit on its writes.
type disk struct {
	*loopdisk.Plain
	group  controlGroup
	device string // major:minor; empty until it has a limit
}

// newDisk creates a disk below home. The caller closes it, also after an error.
func newDisk(home string, group controlGroup, rate int64) (d *disk, err error) {
	d = &disk{group: group}
	d.Plain, err = loopdisk.NewPlain(home, "ext4", diskBytes)
	if err != nil {
		return d, err
	}
	var status unix.Stat_t
	if err := unix.Stat(d.Dir(), &status); err != nil {
		return d, fmt.Errorf("stat %s: %w", d.Dir(), err)
	}
	d.device = fmt.Sprintf("%d:%d", unix.Major(uint64(status.Dev)), unix.Minor(uint64(status.Dev)))
	return d, group.limitWrites(d.device, rate)
}

// close removes the limit, which would otherwise apply to the next disk with the same number, and unmounts the disk.
func (d *disk) close() (err error) {
	if d.device != "" {
		err = d.group.limitWrites(d.device, 0)
	}
	return errors.Join(err, d.Close())
}

// written returns the bytes that the device has written.
func (d *disk) written() (int64, error) {
	const sectorsField, sectorBytes = 6, 512
	name := "/sys/dev/block/" + d.device + "/stat"
	text, err := os.ReadFile(name)
	if err != nil {
		return 0, err
	}
	fields := strings.Fields(string(text))
	if len(fields) <= sectorsField {
		return 0, fmt.Errorf("%s has only %d fields", name, len(fields))
	}
	sectors, err := strconv.ParseInt(fields[sectorsField], 10, 64)
	return sectors * sectorBytes, err
}

// writes is what the disks had written when they became idle.
type writes struct {
	bytes [nodes]int64
	ended time.Time
}

// awaitIdle waits until no disk has written for idleTime.
func awaitIdle(ctx context.Context, disks []*disk) (writes, error) {
	var w writes
	for time.Since(w.ended) < idleTime || w.ended.IsZero() {
		var bytes [nodes]int64
		for i, d := range disks {
			var err error
			if bytes[i], err = d.written(); err != nil {
				return w, err
			}
		}
		if bytes != w.bytes {
			w = writes{bytes, time.Now()}
		}
		if ctx.Err() != nil {
			return w, fmt.Errorf("wait until the disks are idle: %w", context.Cause(ctx))
		}
		time.Sleep(pollInterval)
	}
	return w, nil
}
