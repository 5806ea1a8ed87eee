package storage

// WaitsFor is what an append, a flush or a marker waits for.
type WaitsFor uint8

const (
	WaitsForNothing WaitsFor = iota
	WaitsForFlush            // a flush that the disk has not finished
	WaitsForRoom             // space in the commit journal, which checkpoints free
	WaitsForMemory           // memory of the write buffer, which is free after it is written back
	WaitsForThaw             // a truncation, a change of level or an unbuffered append that keeps appends out
	WaitsForSeal             // rolled segments that are not sealed yet
	WaitsForMarker           // a partition that accepts no marker, so that a transaction cannot be completed
)

var waitsForNames = [...]string{"nothing", "the device to flush", "room in the journal", "memory", "a frozen log", "segments to be sealed", "a partition's marker"}

// String describes the reason.
func (w WaitsFor) String() string {
	if int(w) < len(waitsForNames) {
		return waitsForNames[w]
	}
	return "unknown"
}
