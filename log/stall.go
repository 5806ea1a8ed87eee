package log

import (
	"time"

	"github.com/oncelog/oncelog/log/storage"
)

// WaitsFor is what an append, a flush or a marker waits for.
type WaitsFor = storage.WaitsFor

// Reasons of a wait.
const (
	WaitsForNothing = storage.WaitsForNothing
	WaitsForFlush   = storage.WaitsForFlush  // a flush that the disk has not finished
	WaitsForRoom    = storage.WaitsForRoom   // space in the commit journal, which checkpoints free
	WaitsForMemory  = storage.WaitsForMemory // memory of the write buffer, which is free after it is written back
	WaitsForThaw    = storage.WaitsForThaw   // a truncation, a change of level or an unbuffered append that keeps appends out
	WaitsForSeal    = storage.WaitsForSeal   // rolled segments that are not sealed yet
	WaitsForMarker  = storage.WaitsForMarker // a partition that accepts no marker, so that a transaction cannot be completed
)

// stalledOn returns what the longest waiting operation waits for, and since when. now is the
// time since any fixed moment, and must be above 0. The caller calls it regularly. A wait is
// measured from the first call that saw it, so that waiting operations need not read the clock.
func (l *Log) stalledOn(now time.Duration) (on WaitsFor, since time.Duration) {
	on, since = l.front.LongestWait(now)
	if j := l.journal(); on == WaitsForFlush && j != nil && j.LacksRoom() {
		on = WaitsForRoom
	}
	return on, since
}
