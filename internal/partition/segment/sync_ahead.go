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
// The sync will also write what is appended meanwhile, so the steps follow the appends. They catch up when the store
// slows those down, and at the latest when the segment is full.
//
// No byte counts as durable afterwards. The rules of Sync apply all the same, because a step can receive
// the error of a failed write, which the next sync then does not report.
//
// A log ends the steps early when it is closing, or when a caller needs a flush.
func (s *Segment) SyncAhead(hurry func() bool) error {
	pos := max(s.synced.Load(), s.resumed.Load())
	if s.ahead.Store(0); s.size.Load()-pos <= syncStepBytes {
		return nil
	}
	h, err := s.Acquire()
	if err != nil {
		return err
	}
	for err == nil && s.size.Load()-pos > syncStepBytes && !hurry() {
		err = vfs.SyncRange(h.File, pos, syncStepBytes)
		pos += syncStepBytes
		s.ahead.Store(pos)
	}
	return errors.Join(err, h.Release())
}

// Backlog returns the appended bytes that are not synced, and how many of those SyncAhead has not written either.
func (s *Segment) Backlog() (unsynced, unwritten int64) {
	size := s.size.Load()
	unsynced = max(size-max(s.synced.Load(), s.resumed.Load()), 0)
	return unsynced, min(max(size-s.ahead.Load(), 0), unsynced)
}
