//go:build !linux

package cleaner

func allocate(n int, _ bool) ([]byte, error) { return make([]byte, n), nil }

func release([]byte) {}
