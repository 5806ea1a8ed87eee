package ui

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/oncelog/oncelog/batch"
)

// ErrSeconds is returned for a number after @ that has ten digits, as the output of 'date +%s' has.
var ErrSeconds = errors.New("the number looks like seconds, but @ takes milliseconds since 1970")

// secondsMin is the first number with ten digits: September 2001 in seconds, January 1970 in milliseconds.
const secondsMin = 1_000_000_000

// ParseMillis returns the first millisecond since 1970 that is not before a time, which is written
// as a date, as @milliseconds, or as a time before now such as -1h. ok is false if the text is none of these.
func ParseMillis(text string) (ms int64, ok bool, err error) {
	if d, ok := ParseDuration(text); ok && text[0] == '-' {
		return time.Now().Add(d).UnixMilli(), true, nil
	}
	if digits, found := strings.CutPrefix(text, "@"); found {
		digits, isNegative := strings.CutPrefix(digits, "-")
		if ms, err = ParseDigits(digits); err != nil {
			return 0, false, fmt.Errorf("%w after the @", err)
		}
		hasTenDigits := ms >= secondsMin && ms < 10*secondsMin
		if isNegative {
			ms = -ms
		}
		if hasTenDigits {
			return 0, false, fmt.Errorf("%w: write @%d000 for %s", ErrSeconds, ms, TimeText(ms*1000))
		}
		return ms, true, nil
	}
	t, ok := parseTime(text)
	if ms = t.UnixMilli(); t.After(time.UnixMilli(ms)) {
		ms++
	}
	return ms, ok, nil
}

// ParseOffsetOrTime parses an offset, or a time as ParseMillis does. Digits alone are always an offset.
// others lists what else the flag takes, such as "earliest, latest, ", for the text of the error.
func ParseOffsetOrTime(text, others string) (at int64, isTime bool, err error) {
	if at, isTime, err = ParseMillis(text); err != nil || isTime {
		return at, isTime, err
	}
	if at, err = ParseDigits(text); err != nil && !errors.Is(err, strconv.ErrRange) {
		err = fmt.Errorf("want %san offset, a time like '2026-01-02 15:04' (UTC) or 2026-01-02T15:04:05+01:00, "+
			"or one like @1700000000000 or -1h", others)
	}
	return at, false, err
}

// durationSyntax captures the sign, the days and the rest of a duration.
var durationSyntax = regexp.MustCompile(`^([+-]?)(?:([\d.]+)d)?((?:[\d.]+(?:h|m|s|ms))*)$`)

// ParseDuration parses a duration with the units d, h, m, s and ms, such as 90m or -1d12h. A day has 24 hours.
func ParseDuration(text string) (d time.Duration, ok bool) {
	parts := durationSyntax.FindStringSubmatch(text)
	if parts == nil || parts[2]+parts[3] == "" {
		return 0, false
	}
	days, daysErr := time.ParseDuration(cmp.Or(parts[2], "0") + "h")
	rest, restErr := time.ParseDuration(cmp.Or(parts[3], "0"))
	if daysErr != nil || restErr != nil || days > (math.MaxInt64-rest)/24 {
		return 0, false
	}
	if d = 24*days + rest; parts[1] == "-" {
		d = -d
	}
	return d, true
}

// parseTime parses a time in RFC 3339, or as the tables print it. Without a zone it is in
// UTC, like those.
func parseTime(text string) (time.Time, bool) {
	for _, layout := range []string{time.RFC3339, time.DateTime, "2006-01-02T15:04:05", "2006-01-02 15:04", "2006-01-02T15:04", time.DateOnly} {
		if t, err := time.Parse(layout, text); err == nil {
			return t, true
		}
	}
	return time.Time{}, false
}

// ParseDigits parses a number without a sign.
func ParseDigits(text string) (int64, error) {
	n, err := strconv.ParseUint(text, 10, 63)
	switch {
	case errors.Is(err, strconv.ErrRange):
		return 0, fmt.Errorf("the number does not fit in 63 bits: %w", strconv.ErrRange)
	case err != nil:
		return 0, errors.New("want digits")
	}
	return int64(n), nil
}

// TimeText returns a timestamp in ms as text that --from accepts, or "-" for none.
func TimeText(ms int64) string {
	if ms == batch.None {
		return "-"
	}
	t := time.UnixMilli(ms).UTC()
	if t.Year() < 0 || t.Year() > 9999 {
		return fmt.Sprintf("@%d", ms)
	}
	// Package time has a fast path for this layout, but not for one with a fixed number of decimals.
	text := t.AppendFormat(make([]byte, 0, 32), time.RFC3339)
	text = text[:len(text)-len("Z")]
	n := t.Nanosecond() / 1e6
	text = append(text, '.', byte('0'+n/100), byte('0'+n/10%10), byte('0'+n%10), 'Z')
	return string(text)
}

// Time adds a time. JSON has it in ms since 1970, under the name with "_ms", or null.
func (o *Output) Time(name string, t time.Time) {
	switch {
	case o.JSON:
		o.OptionalInt(name+"_ms", t.UnixMilli(), !t.IsZero())
	case t.IsZero():
		o.Cell(name, "-", false)
	default:
		o.Cell(name, TimeText(t.UnixMilli()), false)
	}
}

// Duration adds a duration. JSON has it in ms, under the name with "_ms", or null.
func (o *Output) Duration(name string, d time.Duration, known bool) {
	switch {
	case o.JSON:
		o.OptionalInt(name+"_ms", d.Milliseconds(), known)
	case !known:
		o.Cell(name, "-", true)
	default:
		o.Cell(name, durationText(d), true)
	}
}

// durationText returns a duration in days, hours, minutes and seconds.
func durationText(d time.Duration) string {
	if d.Abs() < time.Minute {
		return d.Round(time.Millisecond).String()
	}
	d = d.Round(time.Second)
	text := ""
	if days := d / (24 * time.Hour); days != 0 {
		text, d = fmt.Sprintf("%dd", days), (d % (24 * time.Hour)).Abs()
	}
	if d == 0 && text != "" {
		return text
	}
	rest := d.String()
	for _, zero := range []string{"m0s", "h0m"} {
		if strings.HasSuffix(rest, zero) {
			rest = rest[:len(rest)-2]
		}
	}
	return text + rest
}

// TimeOf returns a time of the broker's clock in ms as a time.Time, zero if it is negative.
func TimeOf(ms int64) time.Time {
	if ms < 0 {
		return time.Time{}
	}
	return time.UnixMilli(ms)
}

// TimeHint returns the end of a message about an offset that looks like the present time in seconds or
// milliseconds, or "" for any other offset.
func TimeHint(offset int64) string {
	const near = 10 * 365 * 24 * time.Hour
	for _, ms := range []int64{offset, min(offset, 1<<40) * 1000} {
		if time.Since(time.UnixMilli(ms)).Abs() < near {
			return fmt.Sprintf("; if you mean a time, write @%d", ms)
		}
	}
	return ""
}
