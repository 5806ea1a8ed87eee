//go:build !linux

package spill

// mapFile returns memory, because these systems are only for development.
func mapFile(_ string, n int) ([]byte, error) { return make([]byte, n), nil }

func unmap([]byte) {}
