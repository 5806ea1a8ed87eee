package owner

// Built records whether the store built a batch itself, so that its checksum and structure need no
// check. It has a single field, because the arguments of an append would otherwise not fit into registers.
type Built struct{ level uint8 }

const (
	built = 1 + iota
	builtOfAnySize
	accepted
)

// BuiltIf returns a Built with that value.
func BuiltIf(is bool) Built {
	if is {
		return Built{built}
	}
	return Built{}
}

// BuiltOfAnySize returns a Built for a batch to which the topic's size limit for clients does not apply. It still
// has to fit into a segment.
func BuiltOfAnySize() Built { return Built{builtOfAnySize} }

// Accepted returns a Built for a batch whose records met the topic's rules when a producer took them. The rules do not
// apply again, and a batch that is larger than a segment gets a segment of its own.
func Accepted() Built { return Built{accepted} }

// AnySize reports whether b is from BuiltOfAnySize.
func (b Built) AnySize() bool { return b.level == builtOfAnySize }

// Is returns the value.
func (b Built) Is() bool { return b.level >= built }
