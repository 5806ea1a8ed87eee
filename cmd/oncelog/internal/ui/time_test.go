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
