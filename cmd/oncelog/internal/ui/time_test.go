package ui

import (
	"testing"
	"time"
)

func TestDurationText(t *testing.T) {
	for d, want := range map[time.Duration]string{
		0: "0s", 1500 * time.Microsecond: "2ms", 59 * time.Second: "59s", time.Minute: "1m", 90 * time.Second: "1m30s", time.Hour: "1h",
		2*time.Hour + time.Second: "2h0m1s", 24 * time.Hour: "1d", 49*time.Hour + 10*time.Minute: "2d1h10m", -90 * time.Minute: "-1h30m",
	} {
		if got := durationText(d); got != want {
			t.Errorf("%d ns is %q, want %q", d, got, want)
		}
	}
}

func TestParseDuration(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"-1h": -time.Hour, "+90m": 90 * time.Minute, "-1d12h": -36 * time.Hour, "1.5d": 36 * time.Hour,
		"2m500ms": 120500 * time.Millisecond, "0s": 0,
	} {
		if got, ok := ParseDuration(text); got != want || !ok {
			t.Errorf("%q is %v, %v, want %v", text, got, ok, want)
		}
	}
	for _, text := range []string{"", "-", "0", "-10", "h", ".d", "1h1d", "1d-1h", "1w", "1M", "1 h", "-106752d"} {
		if got, ok := ParseDuration(text); ok {
			t.Errorf("%q is accepted as %v", text, got)
		}
	}
}

func TestTimeText_AgreesWithTheLayout(t *testing.T) {
	for _, year := range []int{0, 1969, 2026, 9999} {
		for ms := range 1000 {
			at := time.Date(year, 12, 31, 23, 59, 58, ms*1e6, time.UTC)
			if got, want := TimeText(at.UnixMilli()), at.Format("2006-01-02T15:04:05.000Z"); got != want {
				t.Fatalf("got %s, want %s", got, want)
			}
		}
	}
}
