//go:build race

package lent

// IsChecked reports whether the program is built with the race detector.
const IsChecked = true
