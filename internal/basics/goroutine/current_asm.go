//go:build (amd64 || arm64) && !purego

package goroutine

// current returns the address of the runtime's descriptor of the goroutine, which never moves. It is only compared,
// so nothing depends on the descriptor's layout.
func current() uint64
