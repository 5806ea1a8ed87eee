//go:build race

package producerstate

// raceEnabled disables the tests with a million steps.
const raceEnabled = true
