package statetopic

import (
	"context"
	"slices"
	"time"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/log"
)

// RecordsDefault is the smallest number of records that trimming leaves in a partition, unless
// they are large. Reading them takes about 0.1 s at a start.
const RecordsDefault = 30_000

// IDExpirationDefault is how long the record of an unused transactional id is kept.
const IDExpirationDefault = 7 * 24 * time.Hour

// bytesLeast is how many bytes of records a partition may keep however few of them are current.
const bytesLeast = 16 << 20

// Live is an amount of current records.
type Live struct {
	Records int
	Bytes   int64
}

// TrimPoint decides whether to trim a partition whose records below end have been read. If due,
// the caller calls Begin, appends the current records below until again, and calls Trim. The log
// therefore never has more than a few times as many records and bytes as are current, and each
// trimming is paid for by many new ones. least is the option that RecordsDefault stands in for.
func TrimPoint(l *log.Log, end int64, live Live, least int) (until int64, due bool) {
	start := l.Frontiers().LogStart
	until = max(pointByRecords(start, end, live.Records, least), pointByBytes(slices.Collect(l.Segments()), end, live.Bytes))
	return until, until > start
}

// pointByRecords returns the offset up to which the records [start, end) are to be trimmed, or 0.
func pointByRecords(start, end int64, live, least int) int64 {
	keep := int64(max(least, 4*live))
	if end-start <= 2*keep {
		return 0
	}
	return end - keep
}

// pointByBytes returns the offset up to which segments are to be trimmed, or 0. Only whole segments
// free bytes, so it is the base of one, or end if the newest segment alone is too large.
func pointByBytes(segments []log.SegmentInfo, end, live int64) int64 {
	keep, until, total := max(bytesLeast, 4*live), end, int64(0)
	for _, s := range slices.Backward(segments) {
		if total += s.Bytes; total <= keep {
			until = min(s.Base, end)
		}
	}
	if total <= 2*keep {
		return 0
	}
	return until
}

// Begin begins a new segment if the trimming would otherwise leave many bytes in the active one.
// The segments of a topic that Kafka or a client created can be very large.
func Begin(l *log.Log, until int64) error {
	for s := range l.Segments() {
		if !s.Sealed && s.Base < until && s.Bytes > bytesLeast {
			return l.Roll()
		}
	}
	return nil
}

// Trim moves the log start to until, once all that was appended before the call is on the
// device. This includes the records that replace those below until, which are old: a power
// failure must not cost both, also at DurabilityOS.
func Trim(ctx context.Context, l *log.Log, until int64) error {
	if err := l.Await(ctx, l.Frontiers().LogEnd, log.DurabilityFsync); err != nil {
		return err
	}
	_, err := owner.Inside(l).DeleteSuperseded(ctx, until)
	return err
}
