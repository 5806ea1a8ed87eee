package segment

import (
	"errors"

	"github.com/oncelog/oncelog/internal/vfs"
)

// syncStepBytes is how much SyncAhead hands to the disk at once.
const syncStepBytes = 16 << 20

// SyncAhead writes a large backlog to the disk in steps, so that little is left for the next sync. One
// sync of the whole backlog would keep the disk from serving anything else, such as the block bitmap for
// which an append waits. It stops as soon as hurry returns true.
//
// No byte counts as durable afterwards. The rules of Sync apply all the same, because a step can receive
// the error of a failed write, which the next sync then does not report.
func (s *Segment) SyncAhead(hurry func() bool) error {
	pos, size := max(s.synced.Load(), s.resumed.Load()), s.size.Load()
	if size-pos <= syncStepBytes {
		return nil
	}
	h, err := s.Acquire()
	if err != nil {
		return err
	}
	// The sync will also write what is appended meanwhile, so the steps follow the appends. The limit
	// ends that if the appends are faster than the disk.
	limit := size + (size - pos)
	for ; err == nil && min(s.size.Load(), limit)-pos > syncStepBytes && !hurry(); pos += syncStepBytes {
		err = vfs.SyncRange(h.File, pos, syncStepBytes)
	}
	return errors.Join(err, h.Release())
}
