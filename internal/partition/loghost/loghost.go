// Package loghost declares what a log shares with its host, which is the store that has loaded it. Package log and
// the store both import it, so these types stay out of the public API.
package loghost

// Generation is the time between two truncations of a log.
type Generation interface {
	// Truncated reports whether a later truncation has removed the record just below offset.
	Truncated(offset int64) bool
}
