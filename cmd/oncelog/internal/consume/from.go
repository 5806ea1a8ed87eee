package consume

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/topic"
	"github.com/oncelog/oncelog/log"
)

// startingPoint is where a consumer begins.
type startingPoint struct {
	kind startingKind
	at   int64 // offset, or time in ms
}

type startingKind uint8

const (
	startEarliest startingKind = iota
	startLocal
	startLatest
	startOffset
	startTime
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
	if ms, ok, err := ui.ParseMillis(text); err != nil {
		return startingPoint{}, fmt.Errorf("--from %q: %w", text, err)
	} else if ok {
		return startingPoint{kind: startTime, at: ms}, nil
	}
	n, err := ui.ParseDigits(text)
	if errors.Is(err, strconv.ErrRange) {
		return startingPoint{}, fmt.Errorf("--from %q: %w", text, err)
	}
	if err != nil {
		return startingPoint{}, fmt.Errorf("--from %q: want earliest, earliest-local, latest, an offset, a time like '2026-01-02 15:04' (UTC) or 2026-01-02T15:04:05+01:00, or one like @1700000000000", text)
	}
	return startingPoint{kind: startOffset, at: n}, nil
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

// find returns the offset of the starting point, which is in the log or at its end.
func (p *partitionReader) find(from startingPoint) (int64, error) {
	f := p.log.Frontiers()
	end := f.HighWatermark
	if p.view.Isolation == log.ReadCommitted {
		end = max(f.LastStable, f.LogStart)
	}
	switch from.kind {
	case startEarliest:
		return f.LogStart, nil
	case startLocal:
		return p.log.LocalStart(), nil
	case startTime:
		found, err := p.log.OffsetForTime(from.at, p.view.Isolation)
		if err != nil {
			return 0, fmt.Errorf("look for the first record at %s: %w", ui.TimeText(from.at), err)
		}
		if found.Offset >= 0 {
			return found.Offset, nil
		}
	case startOffset:
		if from.at < f.LogStart || from.at > f.LogEnd {
			return 0, &rangeError{partition: p.Partition, offset: from.at, start: f.LogStart, next: f.LogEnd}
		}
		return from.at, nil
	}
	return end, nil
}
