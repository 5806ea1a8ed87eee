//go:build !purego && !race

package claim

// clearInOrder stores 0 after all earlier loads and stores.
//
//go:noescape
func clearInOrder(p *uint32)
