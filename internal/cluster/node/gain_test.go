package node

import (
	"testing"
	"time"
)

func TestGain_LosesOnlyARace(t *testing.T) {
	for _, c := range []struct {
		written, received int64 // in a second
		want              bool
	}{{0, 0, false}, {100, 0, false}, {100, 50, true}, {100, 200, false}} {
		var g gain
		began := time.Now()
		for second := range int64(60) {
			g.written += c.written
			g.update(began.Add(time.Duration(second)*time.Second), true, false, second*c.received)
		}
		if g.losing != c.want {
			t.Errorf("%+v: losing is %t", c, g.losing)
		}
	}
}
