//go:build !plant

package kill

// plantBug does nothing: this build has no seeded bugs.
func plantBug(string) {}
