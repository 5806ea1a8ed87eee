//go:build !purego

package crc32c

import (
	"os"
	"slices"
	"strings"
	"testing"
)

// TestWide_WhereItCan compares the choice with what the kernel says of the processor.
func TestWide_WhereItCan(t *testing.T) {
	info, err := os.ReadFile("/proc/cpuinfo")
	if err != nil || !folds {
		t.Skip("this processor cannot fold, or the system does not describe it")
	}
	if slices.Contains(strings.Fields(string(info)), "vpclmulqdq") && !wide {
		t.Error("the processor has VPCLMULQDQ, and multiplies 16 bytes at a time")
	}
}

// TestFoldNarrow repeats the other tests with the loops of older processors.
func TestFoldNarrow(t *testing.T) {
	if !wide {
		t.Skip("the other tests cover all loops that this processor can run")
	}
	wide = false
	defer func() { wide = true }()
	t.Run("lengths", TestUpdate_LengthsAndAlignments)
	t.Run("bounds", TestUpdate_ReadsNothingElse)
}
