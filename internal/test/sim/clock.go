package sim

import (
	"path/filepath"
	"time"

	"github.com/oncelog/oncelog/internal/store/catalog"
)

// clockSteps records the steps of the wall clock between lives.
type clockSteps struct {
	back  int64 // the sum of the backward steps, as a positive number
	count int   // so far
	sum   int64 // ms

	mayBeUnsaved bool // the store has gone on after it had failed to save a step
}

// noteClockFailure ends the steps of a history once the store may lack one. It could not date the records of that life
// after a further step, and does not promise to.
func (h *history) noteClockFailure(e catalog.Event) {
	if filepath.Base(e.File) == catalog.ClockFile && h.clockSteps.count > 0 && !h.dead() {
		h.clockSteps.mayBeUnsaved = true
	}
}

// stepClock sometimes sets the clock between two lives, as on a machine that was off for long
// or lost its clock.
func (h *history) stepClock() {
	if !h.chance(0.2) || h.clockSteps.mayBeUnsaved {
		return
	}
	const day = 24 * time.Hour
	by := []time.Duration{8 * day, 400 * day, -8 * day, -time.Hour}[h.rng.IntN(4)].Milliseconds()
	h.now, h.clockSteps.sum, h.clockSteps.count = h.now+by, h.clockSteps.sum+by, h.clockSteps.count+1
	h.clockSteps.back += max(-by, 0)
	h.tracef("the clock is set by %v", time.Duration(by)*time.Millisecond)
}

// recordAgeMax is how much older than its append the timestamp of a record may be, in ms.
const recordAgeMax = 10_000

// noneOlder reports whether no record can be that old: neither by the time that elapsed, nor
// with a tenth of the age for each step of the clock.
func (h *history) noneOlder(age time.Duration) bool {
	lived := h.now - h.clockSteps.sum - epochMillis + recordAgeMax
	return lived+int64(h.clockSteps.count)*age.Milliseconds()/10 < age.Milliseconds()
}
