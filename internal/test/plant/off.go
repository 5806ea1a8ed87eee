//go:build !plant

package plant

// Enabled is true in builds with the tag "plant".
const Enabled = false

// Is reports whether bug is active.
func Is(Bug) bool { return false }
