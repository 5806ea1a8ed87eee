//go:build (amd64 || arm64) && !purego

package cleaner

// prefetch asks for the cache line at p and the next one, and does not wait. It never faults.
//
//go:noescape
func prefetch(p *byte)
