package throttle

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

const (
	allowance = 64 << 20
	limit     = 2 << 30
	piece     = 256 << 10
)

// modelLog has a backlog that a test changes directly.
type modelLog struct {
	backlog int64
	gate    Gate
}

func (l *modelLog) Backlog() int64 { return l.backlog }

// write appends one piece as a log does, and returns its pause.
func (l *modelLog) write(t *Throttle) (pause time.Duration) {
	if l.gate.MayBeClosed() {
		pause = t.Pause(&l.gate)
		time.Sleep(pause)
	}
	l.backlog += piece
	t.Charge(l, piece, &l.gate)
	return pause
}

// A writer of 3 GB/s fills its logs in rotation, while a slower disk empties all of them.
func TestThrottle_SettlesAtTheRateOfTheDisk(t *testing.T) {
	for _, diskRate := range []float64{30e6, 500e6, 2e9} {
		for _, count := range []int{1, 8} {
			t.Run(fmt.Sprintf("disk=%.0f/logs=%d", diskRate/1e6, count), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { checkSettling(t, diskRate, count) })
			})
		}
	}
}

func checkSettling(t *testing.T, diskRate float64, count int) {
	const pieces, unsettled = 60_000, 40_000
	throttle, logs := New(allowance, limit), make([]modelLog, count)
	throttle.BeginFlush()
	var longest time.Duration
	var settled time.Time
	for i := range pieces {
		began := time.Now()
		if i == unsettled {
			settled = began
		}
		longest = max(longest, logs[i%count].write(throttle))
		time.Sleep(piece * time.Second / 3e9)
		var total int64
		for j := range logs {
			l := &logs[j]
			l.backlog = max(l.backlog-int64(time.Since(began).Seconds()*diskRate)/int64(count), 0)
			total += l.backlog - allowance
		}
		if total > limit {
			t.Fatalf("the backlog has reached %d MiB", total>>20)
		}
	}
	if share := (pieces - unsettled) * piece / time.Since(settled).Seconds() / diskRate; share < 0.97 || share > 1.03 {
		t.Errorf("the appends have %.2f of the disk's rate", share)
	}
	// No pause needs to be longer than the disk takes for one piece of each log.
	if most := pauseMin + 2*time.Duration(float64(count*piece)/diskRate*float64(time.Second)); longest > most {
		t.Errorf("the longest pause was %v, want at most %v", longest, most)
	}
}

func TestThrottle_WhoPauses(t *testing.T) {
	for name, c := range map[string]struct {
		own, other int64
		since      time.Duration // the last flush began
		flushing   bool
		forgets    bool
		pauses     bool
	}{
		"a burst":                    {own: limit / 2},
		"a log that is far behind":   {own: limit, pauses: true},
		"one of two that are behind": {own: 2 * allowance, other: limit, pauses: true},
		"a light log beside that":    {other: limit},
		"after the other has closed": {own: 2 * allowance, other: limit, forgets: true},
		"while nothing is written":   {own: limit, since: patience},
		"during a long flush":        {own: limit, since: patience, flushing: true, pauses: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				throttle, own, other := New(allowance, limit), &modelLog{backlog: c.own}, &modelLog{backlog: c.other}
				if throttle.BeginFlush(); !c.flushing {
					throttle.EndFlush()
				}
				time.Sleep(c.since)
				if other.write(throttle); c.forgets {
					throttle.Forget(other)
				}
				var paused time.Duration
				for range 100 {
					paused += own.write(throttle)
				}
				if (paused > 0) != c.pauses {
					t.Errorf("the log has paused for %v", paused)
				}
			})
		})
	}
}

func TestThrottle_PauseIsLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		throttle, l := New(allowance, limit), &modelLog{backlog: 100 * limit}
		throttle.BeginFlush()
		throttle.Charge(l, 1<<30, &l.gate)
		if pause := throttle.Pause(&l.gate); pause != pauseMax {
			t.Errorf("the pause is %v, want %v", pause, pauseMax)
		}
		if time.Sleep(pauseMax); throttle.Pause(&l.gate) != 0 || l.gate.MayBeClosed() {
			t.Error("the gate stays closed after the pause")
		}
	})
}
