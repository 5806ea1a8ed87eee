package tier

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/log"
)

// The errors of Check.
var (
	ErrShortLog     = errors.New("the log has lost offsets that are in the bucket")
	ErrOtherRecords = errors.New("the log has other records than the bucket")
)

// Check compares a log with its uploaded segments, whose offsets are final. It returns ErrOtherRecords if the
// log has given them to other records, and ErrShortLog if its next append would. Both are also a log.ErrCorrupt.
// It makes no request.
func (t *Table) Check(l *log.Log) error {
	entries, err := t.Entries(KeyOf(l), owner.Inside(l).LocalStart(), math.MaxInt)
	if err != nil || len(entries) == 0 {
		return err
	}
	end := l.Frontiers().LogEnd
	for _, e := range slices.Backward(entries) {
		if e.Next > end {
			continue
		}
		same, known, err := hasLastBatch(l, &e)
		if err != nil {
			return err
		}
		if known && !same {
			return fmt.Errorf("%w: %w: its batch at offset %d differs from that in %v", log.ErrCorrupt, ErrOtherRecords, e.Next-1, e.Name)
		}
		if known { // then the earlier segments match too
			break
		}
	}
	if uploaded := entries[len(entries)-1].Next; uploaded > end {
		return fmt.Errorf("%w: %w: it ends at offset %d, and was uploaded up to %d", log.ErrCorrupt, ErrShortLog, end, uploaded)
	}
	return nil
}

// hasLastBatch reports whether a log has the last batch of a segment, and whether that is known.
func hasLastBatch(l *log.Log, e *Entry) (same, known bool, err error) {
	local := owner.Inside(l).Tier()
	last, err := local.Batch(e.Next - 1)
	if err == nil && last.CRC == e.LastCRC {
		return true, true, nil
	}
	// A repair writes lost markers again, with other times. Then only a record that is too new is evidence.
	marker := last.Control
	for err == nil && last.Control && last.Base > e.Base {
		last, err = local.Batch(last.Base - 1)
	}
	if errors.Is(err, log.ErrCorrupt) || errors.Is(err, log.ErrRemote) || errors.Is(err, log.ErrOffsetOutOfRange) {
		return false, false, nil
	}
	// A repair puts empty batches in the place of lost ones, and erasure rewrites the batch with the log start.
	changed := last.Empty || last.Control || last.Base < l.Frontiers().LogStart
	return false, !changed && (!marker || last.MaxTimestamp > e.MaxTimestamp), err
}
