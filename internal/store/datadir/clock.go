package datadir

import (
	"encoding/json"
	"fmt"

	"github.com/oncelog/oncelog/internal/basics/clock"
	"github.com/oncelog/oncelog/internal/partition/layout"
)

// ClockFile has the times in which a store was open, so that other time does not count as idle time. It remains if
// the manifest is lost. Losing it costs no data, but what is old may expire at once.
//
// The file is one line of JSON that lists these spans, oldest first:
//
//	{"version":1,"spans":[{"from":-9223372036854775808,"to":1798302059445}]}
//
// The fields from and to are wall-clock times in ms since 1970, and the smallest int64 stands for the unlimited past. A
// difference of more than a minute between the wall clock and the running time starts a new span. At most 1,024 spans
// are kept. The file is written every 10 minutes, after a gap, and at a clean stop. It has no checksum, and a file with
// another version is ignored.
const ClockFile = layout.Clock

// clockVersion is the version that is written. A file of another version is ignored.
const clockVersion = 1

// clockJSON is the content of ClockFile.
type clockJSON struct {
	Version int          `json:"version"`
	Spans   []clock.Span `json:"spans"`
}

// EncodeClock returns the content of ClockFile.
func EncodeClock(spans []clock.Span) ([]byte, error) {
	b, err := json.Marshal(clockJSON{clockVersion, spans})
	return append(b, '\n'), err
}

// DecodeClock is the inverse of EncodeClock.
func DecodeClock(content []byte) ([]clock.Span, error) {
	var c clockJSON
	if err := json.Unmarshal(content, &c); err != nil {
		return nil, err
	}
	if c.Version != clockVersion {
		return nil, fmt.Errorf("version %d, want %d", c.Version, clockVersion)
	}
	return c.Spans, nil
}
