package consume

import (
	"context"
	"fmt"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/scan"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
)

// endingPoint is where a consumer stops. The record at that point is not printed.
type endingPoint struct {
	kind endingKind
	at   int64 // offset, or time in ms
}

type endingKind uint8

const (
	endOfLog endingKind = iota
	endOffset
	endTime
)

// parseEndingPoint parses an --until, and refuses one that is before the starting point.
func parseEndingPoint(text string, from startingPoint) (endingPoint, error) {
	at, isTime, err := ui.ParseOffsetOrTime(text, "")
	switch {
	case err != nil:
		return endingPoint{}, fmt.Errorf("--until %q: %w", text, err)
	case at < from.at && (isTime && from.kind == startTime || !isTime && from.kind == startOffset):
		return endingPoint{}, fmt.Errorf("--until %q is before --from", text)
	case isTime:
		return endingPoint{endTime, at}, nil
	}
	return endingPoint{endOffset, at}, nil
}

// find returns the offset of the ending point in a partition that ends at end. For a time, atTime is the
// offset that the time index gives. That can be a marker or an aborted record with older records after it.
func (e endingPoint) find(ctx context.Context, records scan.Partition, atTime, end int64) (int64, error) {
	switch e.kind {
	case endOffset:
		return min(e.at, end), nil
	case endTime:
		found, err := records.First(ctx, atTime, end, func(r *batch.Record) bool { return r.Timestamp >= e.at })
		return found.Offset, err
	}
	return end, nil
}
