// Package owner separates what a store does with its logs from what programs may do. Only
// packages of this module can name its types.
package owner

// Key opens the life cycle of a log.
type Key struct{}

// Built records whether the store built a batch itself, so that its checksum and structure need no
// check. Programs can only get the zero value, which is false.
type Built struct{ is bool }

// BuiltIf returns a Built with that value.
func BuiltIf(is bool) Built { return Built{is} }

// Is returns the value.
func (b Built) Is() bool { return b.is }
