//go:build !amd64 || purego || race

package claim

import "sync/atomic"

// clearInOrder stores 0 after all earlier loads and stores. On arm64, an atomic store does no more than that.
func clearInOrder(p *atomic.Uint32) { p.Store(0) }
