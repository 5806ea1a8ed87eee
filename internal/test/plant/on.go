//go:build plant

package plant

import "sync/atomic"

// Enabled is true in builds with the tag "plant".
const Enabled = true

var chosen atomic.Value

// Set activates a bug and deactivates the previous one. With None there is no bug.
func Set(b Bug) { chosen.Store(b) }

// Is reports whether a bug is active.
func Is(b Bug) bool { return chosen.Load() == b }
