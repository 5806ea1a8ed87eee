package rig

import (
	"flag"
	"fmt"
)

// portionBytes is the value of the flag of PortionFlag.
var portionBytes int64

// PortionFlag declares the flag that sets the size from which portions are written once in a test program.
func PortionFlag(flags *flag.FlagSet) {
	flags.Int64Var(&portionBytes, "share.bytes", 0,
		"write a partition's portion of a journal run directly from so many bytes on; -1: no tiny size; 0: chosen by the seed")
}

// portionArgument returns the flag as it must be repeated to replay a seed.
func portionArgument() string {
	if portionBytes == 0 {
		return ""
	}
	return fmt.Sprintf(" -share.bytes=%d", portionBytes)
}

// PortionBytes returns the size from which the store of a seed writes a portion directly into its segment,
// or 0. With 0 the store uses the default size, and a Mem has no direct I/O. Unless the flag decides,
// two of five seeds get a tiny size. It draws no random number, so it does not change the other choices
// of a history.
func PortionBytes(seed uint64) int64 {
	if portionBytes != 0 {
		return max(portionBytes, 0)
	}
	return [...]int64{0, 1, 0, 300, 0}[seed%5]
}
