//go:build (amd64 || arm64) && !purego

package buffer

// claim asks for the cache lines of n bytes at p, to write them soon. It never faults.
//
//go:noescape
func claim(p *byte, n int)
