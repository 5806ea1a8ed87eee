//go:build race

package sim

// raceDetector says whether the race detector is on. Histories run on one goroutine, so it can
// find little in them, and makes them many times slower.
const raceDetector = true
