package log

import (
	"errors"
	"fmt"
	"math"

	"github.com/oncelog/oncelog/batch"
)

// makeRoomLocked rolls the active segment if a batch needs a new one. It returns lackBlocks if the
// segment must be extended first. A batch that is larger than a segment gets one of its own.
func (l *Log) makeRoomLocked(h *batch.Header, now int64, reserve Reserve) error {
	c := l.config.Load()
	if h.LastOffset() < h.BaseOffset {
		return fmt.Errorf("%w: offsets are used up", batch.ErrInvalidRecord)
	}
	if reserve == ReserveNone {
		if err := l.shortage(); err != nil {
			return err
		}
	}
	need := reserve.roomFor(h.Size)
	roll := l.mustRoll(c, h, now)
	fits := !roll && l.active.Claim(need)
	if !fits && reserve == ReserveNone && l.isBacklogFull() {
		return lackCheckpoint
	}
	if roll {
		err := l.mayRollLocked()
		if err == nil {
			err = l.rollLocked(h.BaseOffset, now, need)
		}
		if full := err == lackSeal && l.noSpace || errors.Is(err, ErrNoSpace); full && reserve != ReserveNone && l.fitsReserve(h, need) {
			return nil
		}
		if err != nil {
			return err
		}
	}
	if !fits && !l.active.Claim(need) {
		return lackBlocks
	}
	return nil
}

// fitsReserve reports whether a batch that ends a transaction may make the active segment a
// little larger than configured, because there is no space for a new one.
func (l *Log) fitsReserve(h *batch.Header, need int64) bool {
	return l.active.Claim(need) && l.active.Size()+int64(h.Size) <= SegmentBytesLimit &&
		h.LastOffset()-l.active.Base <= math.MaxInt32
}

// mustRoll reports whether the batch needs a new segment.
func (l *Log) mustRoll(c *Config, h *batch.Header, now int64) bool {
	size := l.active.Size()
	if size == 0 {
		return false
	}
	if size > c.SegmentBytes-int64(h.Size) || h.LastOffset()-l.active.Base > math.MaxInt32 || l.active.IndexesFull(c.IndexBytesMax) {
		return true
	}
	if share := l.o.diskShare; share > 0 && size > share-int64(h.Size) {
		return true
	}
	// The age of a segment counts in the time of its records, if they have one.
	waited := now - l.rollAfter
	if first := l.active.FirstTimestamp(); first >= 0 && h.MaxTimestamp >= first && h.MaxTimestamp <= now+aheadMax {
		waited = h.MaxTimestamp - first
	}
	return waited > c.SegmentAge.Milliseconds()
}

// aheadMax limits how far in the future, in ms, the time of a record may be to count for the
// age of a segment. A later time is in another unit or from a wrong clock: with nanoseconds
// each record would get a new segment.
const aheadMax = 24 * 60 * 60 * 1000
