package timers

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/oncelog/oncelog/batch"
)

const (
	headerAt     = "oncelog.at"
	headerID     = "oncelog.timer"
	never        = "never" // in headerAt, to cancel
	idBytesMax   = 256
	millisMin    = 1e11 // It is in 1973. As seconds, the numbers below it reach the year 5138.
	dateBytesMax = 100  // It leaves room for the name of a zone.
)

// latest is the last time that RFC 3339 can show.
var latest = time.Date(9999, 12, 31, 23, 59, 59, 999_000_000, time.UTC)

// Schedule returns a copy of headers with a time, and with an id unless that is empty. It leaves out those of an earlier
// timer.
func Schedule(headers []batch.RecordHeader, at time.Time, id string) []batch.RecordHeader {
	list := make([]batch.RecordHeader, 0, len(headers)+2)
	for _, h := range headers {
		if h.Key != headerAt && h.Key != headerID {
			list = append(list, h)
		}
	}
	if at.After(latest) {
		at = latest
	}
	list = append(list, batch.RecordHeader{Key: headerAt, Value: at.UTC().AppendFormat(nil, time.RFC3339Nano)})
	if id != "" {
		list = append(list, batch.RecordHeader{Key: headerID, Value: []byte(id)})
	}
	return list
}

// Cancel returns the headers that cancel a timer.
func Cancel(id string) []batch.RecordHeader {
	return []batch.RecordHeader{{Key: headerAt, Value: []byte(never)}, {Key: headerID, Value: []byte(id)}}
}

// request is what the headers of a record ask for.
type request struct {
	at      int64  // ms since 1970, rounded up, and never negative
	id      []byte // nil: none
	cancels bool
}

// parseRequest reads the headers of a record. Of several with one key the last counts, as in Kafka's clients.
func parseRequest(headers batch.Headers) (r request, err error) {
	text, _ := headers.Get(headerAt)
	id, hasID := headers.Get(headerID)
	r.id = id
	if text == nil {
		return r, errors.New("the record has no header " + headerAt + " with its time")
	}
	if bare, _ := unquote(id); hasID && (len(bare) == 0 || len(bare) > idBytesMax) {
		return r, fmt.Errorf("the header %s has %d bytes, but an id has 1 to %d", headerID, len(id), idBytesMax)
	}
	text = bytes.Trim(bytes.TrimSpace(text), `"`) // A serializer for JSON adds the quotes.
	r.cancels = bytes.EqualFold(text, []byte(never))
	switch {
	case r.cancels && !hasID:
		return r, errors.New("the record cancels a timer, but has no header " + headerID + " with its id")
	case r.cancels:
		return r, nil
	}
	r.at, err = parseTime(text)
	if err != nil {
		return r, fmt.Errorf("the header %s is %.64q, which %w; write a time such as 2030-01-02T15:04:05Z, or milliseconds since 1970, as text",
			headerAt, text, err)
	}
	return r, nil
}

// unquote returns an id without the quotes that a serializer for JSON adds, and reports whether it had them.
func unquote(id []byte) (bare []byte, isQuoted bool) {
	if n := len(id); n > 2 && id[0] == '"' && id[n-1] == '"' {
		return id[1 : n-1], true
	}
	return id, false
}

var (
	errNotTime    = errors.New("is no time")
	errNoZone     = errors.New("is ambiguous, because it has no time zone")
	errSeconds    = errors.New("is ambiguous, because so small a number is probably in seconds, or a delay")
	errAfterYears = errors.New("is after the year 9999, so it is probably in microseconds or nanoseconds")
)

// parseTime returns the milliseconds since 1970 that a text stands for. It rounds up, so that no timer is early.
func parseTime(text []byte) (int64, error) {
	isDate := len(text) >= len(time.DateOnly) && len(text) <= dateBytesMax && text[4] == '-'
	if !isDate {
		if at, isInstant := parseInstant(text); isInstant {
			return roundUp(at), nil
		}
		return parseMillis(text)
	}
	var at time.Time
	err := at.UnmarshalText(text)
	if err != nil {
		at, err = parseLoosely(string(text))
	}
	return roundUp(at), err
}

func roundUp(at time.Time) int64 { return max(at.Add(time.Millisecond-1).UnixMilli(), 0) }

// parseInstant reads seconds since 1970 with nine decimals, as Jackson 2 writes Java's Instant. It takes only ten digits
// of seconds, because Jackson writes a Duration in the same way.
func parseInstant(text []byte) (at time.Time, isInstant bool) {
	if len(text) != len("1893596645.123000000") || text[10] != '.' {
		return at, false
	}
	seconds, secondsErr := strconv.ParseUint(string(text[:10]), 10, 64)
	nanos, nanosErr := strconv.ParseUint(string(text[11:]), 10, 64)
	return time.Unix(int64(seconds), int64(nanos)), secondsErr == nil && nanosErr == nil
}

// parseMillis reads a number, which may have a fraction or an exponent.
func parseMillis(text []byte) (int64, error) {
	ms, err := strconv.ParseFloat(string(text), 64)
	// The digits of 2030-01-02 15:04 or 15:04:05 would pass for times in 1976 and 2613.
	isCompactDate := (len(text) == 12 || len(text) == 14) && bytes.HasPrefix(text, []byte("20")) && !bytes.ContainsRune(text, '.')
	switch {
	case err != nil || math.IsNaN(ms) || math.IsInf(ms, 0):
		return 0, errNotTime
	case isCompactDate:
		return 0, errNoZone
	case ms < millisMin && ms != 0:
		return 0, errSeconds
	case ms > float64(latest.UnixMilli()):
		return 0, errAfterYears
	}
	return int64(math.Ceil(ms)), nil
}

// zoneLayouts are the ways in which RFC 3339, strftime, PostgreSQL, Ruby and Go write a zone. Other names than UTC and
// GMT are ambiguous without an offset.
var zoneLayouts = []string{"Z07:00", "Z0700", "Z07", " Z07:00", " Z0700", " Z07", " UTC", " GMT"}

// parseLoosely reads the relatives of RFC 3339 that programs print by default. The text begins with a date.
func parseLoosely(text string) (time.Time, error) {
	date, rest := text[:len(time.DateOnly)], strings.ToUpper(text[len(time.DateOnly):])
	rest, _, _ = strings.Cut(rest, "[")   // Java adds the name of the zone.
	rest, _, _ = strings.Cut(rest, " M=") // Go adds its monotonic clock.
	if sign := strings.IndexAny(rest, "+-"); sign >= 0 {
		offset, _, _ := strings.Cut(rest[sign:], " ") // Go adds the name of the zone, which can be "UTC" with any offset.
		rest = rest[:sign] + offset
	}
	text = date + "T" + strings.TrimPrefix(strings.TrimPrefix(rest, " "), "T")
	clocks := []string{"2006-01-02T15:04:05", "2006-01-02T15:04"} // Java leaves out zero seconds.
	for _, clock := range clocks {
		for _, zone := range zoneLayouts {
			if at, err := time.Parse(clock+zone, text); err == nil {
				return at, nil
			}
		}
	}
	local, _, _ := strings.Cut(text, " ")
	for _, layout := range append(clocks, "2006-01-02T") {
		if _, err := time.Parse(layout, local); err == nil {
			return time.Time{}, errNoZone
		}
	}
	return time.Time{}, errNotTime
}
