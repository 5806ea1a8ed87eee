package rig

import "flag"

// alwaysOverlap is the value of the flag of OverlapFlag.
var alwaysOverlap bool

// OverlapFlag declares the flag that makes the flushes of all stores of a test program overlap.
func OverlapFlag(flags *flag.FlagSet) {
	flags.BoolVar(&alwaysOverlap, "overlap", false, "overlap the flushes of every store, and not only of those that the seed chooses")
}

// overlapArgument returns the flag as it must be repeated to replay a seed.
func overlapArgument() string {
	if alwaysOverlap {
		return " -overlap"
	}
	return ""
}

// Overlaps reports whether the flushes of a seed's store overlap as on a slow disk. Unless the flag
// decides, they do for two of seven seeds. It draws no random number.
func Overlaps(seed uint64) bool { return alwaysOverlap || seed%7 >= 5 }
