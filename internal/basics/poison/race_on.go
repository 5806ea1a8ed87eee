//go:build race

package poison

// IsEnabled reports whether the program is built with the race detector.
const IsEnabled = true
