package oncelog

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestRecordClock_SameAsWallClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c recordClock
		for _, step := range []time.Duration{0, 1, 999_998, 1, 700 * time.Microsecond, 700 * time.Microsecond, 599_999, 1, time.Hour} {
			time.Sleep(step)
			if got, want := c.now(nil), time.Now().UnixMilli(); got != want {
				t.Errorf("after a step of %v: %d, want %d", step, got, want)
			}
		}
		if got := c.now(func() time.Time { return time.UnixMilli(42) }); got != 42 {
			t.Errorf("a given clock at 42 ms gives %d", got)
		}
	})
}
