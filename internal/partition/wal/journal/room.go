package journal

import (
	"errors"
	"fmt"

	"github.com/oncelog/oncelog/internal/vfs"
)

// errNoRoom is returned if the device had no room for a write into the journal. The file has
// all its blocks, but a file system that copies on write (btrfs, reflinked files of XFS) needs
// a free block to overwrite one.
var errNoRoom = errors.New("no room on the device to overwrite the journal")

// noRoom wraps the error of a write in errNoRoom if the device was full. It must not be used
// for a sync: what a failed sync covered may be lost.
func noRoom(err error) error {
	if vfs.IsFull(err) {
		return fmt.Errorf("%w: %w", errNoRoom, err)
	}
	return err
}

// stallNoRoom is called with flushMu held when a run could not be written because the device
// is full. Nothing is lost: no sync covered any part of the run, and its entries stay pending.
// The next flush writes a run with the same sequence and chain at the same position, over
// whatever part of this one is in the file. If the store crashes before that, recovery drops
// this run as torn, or finds it whole: then all its entries were published, in this order,
// after what is durable. The journal is out of space until a flush succeeds.
func (j *Journal) stallNoRoom() {
	j.noRoom = true
	j.lacksRoom.Store(true) // Otherwise the flusher and the goroutine would wake each other in a loop
	j.queue.mu.Lock()
	j.queue.stats.Stalls++
	j.queue.mu.Unlock()
	j.runOutOfSpace()
}

// clearNoRoom ends the state that stallNoRoom began, once a run was written or none is
// pending.
func (j *Journal) clearNoRoom() {
	if !j.noRoom {
		return
	}
	j.noRoom = false
	j.lacksRoom.Store(false)
	j.outOfSpace.Store(false)
}
