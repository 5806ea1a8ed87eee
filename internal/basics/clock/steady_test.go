package clock

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestSteadyAt_AgreesWithSteady(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := New(nil)
		time.Sleep(1500 * time.Millisecond)
		r := InstantOf(time.Now())
		time.Sleep(time.Second)
		if at, now := c.SteadyAt(r), c.Steady(); at != 1500 || now != 2500 {
			t.Errorf("the steady time is %d at the reading and %d now, want 1500 and 2500", at, now)
		}
	})
}
