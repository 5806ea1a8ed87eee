package segment

import (
	"errors"
	"fmt"
	"math"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/vfs"
)

// CheckTimes verifies the parts of a time index whose errors would hide records or delete
// them too early. The index must not be empty if records have timestamps, and its last
// entry must have the timestamp of its batch, unless compaction removed that batch. r has
// size bytes of batches. Errors are of type *index.FormatError. Other entries are checked
// when they are used.
func CheckTimes(r vfs.File, size int64, offsets *index.Offset, times *index.Time) error {
	last, ok := times.Last()
	if !ok {
		return checkLastTimes(r, min(size, batch.HeaderSize), 0, batch.None) // only the first batch
	}
	_, err := checkTime(r, size, offsets.Lookup(last.Offset).Pos, last)
	return err
}

// checkLastTimes verifies that no batch from pos on, the last entry of the offset index, is newer than
// the greatest timestamp of the time index. A time index that has lost its end would hide records
// from lookups, and make retention delete them too early.
func checkLastTimes(r vfs.File, size, pos, greatest int64) error {
	var head [batch.HeaderSize]byte
	for pos >= 0 && pos+batch.HeaderSize <= size {
		if _, err := r.ReadAt(head[:], pos); err != nil {
			return err
		}
		n, err := batch.Frame(head[:])
		if err != nil {
			return nil // the reader of that batch reports the damage
		}
		if t := timeOf(head[:]); t > greatest {
			return &index.FormatError{Reason: fmt.Sprintf("the time index ends at %d, and the batch at byte %d is of %d", greatest, pos, t)}
		}
		pos += n
	}
	return nil
}

// checkTime verifies that an entry of the time index has the timestamp of the batch with
// its offset, which a scan from pos on finds. known is false if there is no such batch,
// because compaction removed it or the offset is wrong.
func checkTime(r vfs.File, size, pos int64, e index.TimeEntry) (known bool, err error) {
	b, err := findHeader(r, size, pos, e.Offset)
	if b != nil && b.MaxTimestamp() != e.Timestamp {
		return false, &index.FormatError{Reason: fmt.Sprintf("the batch with offset %d is of %d, not %d as the time index says",
			e.Offset, b.MaxTimestamp(), e.Timestamp)}
	}
	return b != nil, err
}

// findHeader returns the header of the batch with an offset, which a scan from pos on finds, or nil if there is none.
func findHeader(r vfs.File, size, pos, offset int64) (batch.Batch, error) {
	b := make(batch.Batch, batch.HeaderSize)
	for pos >= 0 && pos+batch.HeaderSize <= size {
		if _, err := r.ReadAt(b, pos); err != nil {
			return nil, err
		}
		n, err := batch.Frame(b)
		switch {
		case err != nil:
			return nil, &index.FormatError{Reason: fmt.Sprintf("no batch at byte %d, where the one with offset %d is looked for", pos, offset)}
		case b.BaseOffset() > offset:
			return nil, nil
		case b.LastOffset() >= offset:
			return b, nil
		}
		pos += n
	}
	return nil, nil
}

// rebuildFrom is Rebuild for a sealed segment. If its log is damaged, the rebuilt time index keeps the
// greatest timestamp of the old one: the batches after the damage must not look older than they are.
func (s *Segment) rebuildFrom(log vfs.File) (*index.Offset, *index.Time, error) {
	offsets, times, err := rebuild(log, s.Base, s.Size(), s.env.interval())
	if _, damaged := errors.AsType[*TornError](err); !damaged {
		return offsets, times, err
	}
	// Without a usable old index the rebuilt one is all that is known.
	if content, err := vfs.ReadFile(s.env.FS, s.Path(KindTimeIndex), max(s.Size(), txnIndexMax)); err == nil {
		if last, ok := index.LoadTime(s.Base, content, s.Base+math.MaxInt32).Last(); ok {
			rebuilt, _ := times.Last()
			_, _ = times.MaybeAppend(index.TimeEntry{Timestamp: last.Timestamp, Offset: max(last.Offset, rebuilt.Offset)})
		}
	}
	return offsets, times, nil
}
