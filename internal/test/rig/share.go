package rig

import (
	"flag"
	"fmt"
)

// shareBytes is the value of the flag of ShareFlag.
var shareBytes int64

// ShareFlag declares the flag that sets the size from which shares are written once in a test program.
func ShareFlag(flags *flag.FlagSet) {
	flags.Int64Var(&shareBytes, "share.bytes", 0,
		"write a partition's share of a journal run directly from so many bytes on; -1: no tiny size; 0: chosen by the seed")
}

// shareArgument returns the flag as it must be repeated to replay a seed.
func shareArgument() string {
	if shareBytes == 0 {
		return ""
	}
	return fmt.Sprintf(" -share.bytes=%d", shareBytes)
}

// ShareBytes returns the size from which the store of a seed writes a share directly into its segment,
// or 0. With 0 the store uses the default size, and a Mem has no direct I/O. Unless the flag decides,
// two of five seeds get a tiny size. It draws no random number, so it does not change the other choices
// of a history.
func ShareBytes(seed uint64) int64 {
	if shareBytes != 0 {
		return max(shareBytes, 0)
	}
	return [...]int64{0, 1, 0, 300, 0}[seed%5]
}
