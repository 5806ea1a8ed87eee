package latency

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestAverage_FollowsAndExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var a Average
		want := func(d time.Duration) {
			t.Helper()
			if got := a.Recent(); got != d {
				t.Errorf("got %v, want %v", got, d)
			}
		}
		want(0)
		a.Add(time.Second)
		want(time.Second)
		a.Add(9 * time.Second)
		want(2 * time.Second)
		time.Sleep(ageMax + time.Second)
		want(0)
		a.Add(time.Millisecond)
		want(time.Millisecond)
	})
}
