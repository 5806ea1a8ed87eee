package plant

import "sync/atomic"

// Enabled reports whether the build has the seeded bugs. Their overlay changes it to true.
const Enabled = false

var (
	active    atomic.Value
	unchecked atomic.Bool
)

// Require panics if the build lacks the seeded bugs. A test calls it if only its child processes call Set,
// because their failure could look like the discovery of a bug.
func Require() {
	if !Enabled {
		panic(`this build has no seeded bugs: run make test-bugs, or pass -overlay "$(go run ./internal/test/bugs bin/bugs)" to go test`)
	}
}

// Set activates a bug and deactivates the previous one. It panics if the build lacks the bug. While the bug is
// active, broken invariants are ignored, so that a test shows what its own model finds.
func Set(b Bug) {
	if b != None {
		Require()
	}
	active.Store(b)
	unchecked.Store(b != None)
}

// SetChecked is Set for a test of the invariants, which stay in force.
func SetChecked(b Bug) {
	Set(b)
	unchecked.Store(false)
}

// IsUnchecked reports whether broken invariants are ignored.
func IsUnchecked() bool { return unchecked.Load() }

// Is reports whether a bug is active.
func Is(b Bug) bool { return active.Load() == b }
