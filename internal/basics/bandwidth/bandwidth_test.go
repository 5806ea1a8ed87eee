package bandwidth

import (
	"testing"
	"time"
)

func TestLimiter_Reserve(t *testing.T) {
	now := time.Unix(0, 0)
	l := New(1000, func() time.Time { return now })
	for _, step := range []struct {
		name         string
		after        time.Duration
		bytes        int
		credit, want time.Duration
	}{
		{"the first transfer pays in full", 0, 5000, 0, 5 * time.Second},
		{"a second user waits behind it", time.Second, 1000, time.Second, 5 * time.Second},
		{"a late caller catches up", 6 * time.Second, 3000, time.Minute, 2 * time.Second},
		{"idle time counts only up to the credit", time.Hour, 3000, time.Second, 2 * time.Second},
		{"the credit covers a small transfer", time.Hour, 500, time.Second, 0},
		{"the credit is used only once", 0, 1500, time.Second, time.Second},
	} {
		now = now.Add(step.after)
		if got := l.Reserve(step.bytes, step.credit); got != step.want {
			t.Errorf("%s: the pause is %v, want %v", step.name, got, step.want)
		}
	}
}
