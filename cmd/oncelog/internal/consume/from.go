package consume

import (
	"context"
	"fmt"
	"math"
	"strings"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/scan"
	"github.com/oncelog/oncelog/log"
)

// startingPoint is where a consumer begins.
type startingPoint struct {
	kind startingKind
	at   int64 // offset, time in ms, or number of records
}

type startingKind uint8

const (
	startEarliest startingKind = iota
	startLocal
	startLatest
	startOffset
	startTime
	startLast
)

// parseStartingPoint parses a --from. Digits alone are always an offset.
func parseStartingPoint(text string) (startingPoint, error) {
	switch text {
	case "earliest":
		return startingPoint{kind: startEarliest}, nil
	case "earliest-local":
		return startingPoint{kind: startLocal}, nil
	case "latest":
		return startingPoint{kind: startLatest}, nil
	}
	if digits, found := strings.CutPrefix(text, "-"); found {
		if n, err := ui.ParseDigits(digits); err == nil && n > 0 {
			return startingPoint{kind: startLast, at: n}, nil
		}
	}
	at, isTime, err := ui.ParseOffsetOrTime(text, "earliest, earliest-local, latest, -N for the last N records, ")
	switch {
	case err != nil:
		return startingPoint{}, fmt.Errorf("--from %q: %w", text, err)
	case isTime:
		return startingPoint{kind: startTime, at: at}, nil
	}
	return startingPoint{kind: startOffset, at: at}, nil
}

// rangeError reports an offset outside of the log, as a consumer without auto.offset.reset
// does.
type rangeError struct {
	partition           topic.Partition
	offset, start, next int64
}

func (e *rangeError) Error() string {
	if e.start == e.next {
		return fmt.Sprintf("offset %d is out of range: %s holds no record, and the next offset is %d", e.offset, e.partition, e.next)
	}
	text := fmt.Sprintf("offset %d is out of range: %s holds the offsets %d to %d, and the next is %d", e.offset, e.partition, e.start, e.next-1, e.next)
	if e.offset < e.start {
		text += fmt.Sprintf("; older records were removed: --from %d begins with the first", e.start)
	}
	return text
}

func (e *rangeError) Unwrap() error { return log.ErrOffsetOutOfRange }

// nearest returns the start or the end of the partition, whichever is nearer to the offset.
func (e *rangeError) nearest() int64 { return min(max(e.offset, e.start), e.next) }

// find sets the end of a partition, and returns the offset of the starting point, which is in the log or
// at its end.
func (c *consumer) find(ctx context.Context, p *partitionReader) (at int64, err error) {
	f := p.log.Frontiers()
	end := f.HighWatermark
	if c.isolation == log.ReadCommitted {
		end = max(f.LastStable, f.LogStart)
	}
	records := scan.Log(p.log, c.isolation)
	atTime := func(ms int64) (int64, error) {
		indexed, err := p.log.OffsetForTime(ms, c.isolation)
		if err != nil {
			return 0, fmt.Errorf("look for the first record at %s: %w", ui.TimeText(ms), err)
		}
		offset, err := records.AtTime(ctx, ms, indexed.Offset, end)
		return offset, p.place(p.explain(err))
	}
	until, err := c.until.find(atTime, end)
	if err != nil {
		return 0, err
	}
	if p.until = math.MaxInt64; until < end {
		p.until = until
	}
	switch c.from.kind {
	case startEarliest:
		return f.LogStart, nil
	case startLocal:
		return owner.Inside(p.log).LocalStart(), nil
	case startTime:
		at, err := atTime(c.from.at)
		if err != nil || at < end || end == f.HighWatermark {
			return at, err
		}
		// The time can be behind an ongoing transaction, and --follow must not print the older records there.
		hidden, err := p.log.OffsetForTime(c.from.at, log.ReadUncommitted)
		if hidden.Offset < 0 {
			return f.HighWatermark, err
		}
		return max(hidden.Offset, end), err
	case startOffset:
		if c.from.at < f.LogStart || c.from.at > f.LogEnd {
			return 0, &rangeError{partition: p.Partition, offset: c.from.at, start: f.LogStart, next: f.LogEnd}
		}
		return c.from.at, nil
	case startLast:
		found, err := records.Last(ctx, max(f.LogStart, owner.Inside(p.log).LocalStart()), until, c.from.at, c.filter.matches)
		return found.Offset, p.place(p.explain(err))
	}
	return end, nil
}
