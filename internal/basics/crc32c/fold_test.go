//go:build (amd64 || (arm64 && linux)) && !purego

package crc32c

import (
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"
)

// TestFolds_WhereItCan compares the choice with what the kernel says of the processor.
func TestFolds_WhereItCan(t *testing.T) {
	info, err := os.ReadFile("/proc/cpuinfo")
	needed := map[string][]string{"amd64": {"sse4_2", "avx2", "pclmulqdq"}, "arm64": {"pmull", "crc32"}}[runtime.GOARCH]
	words := strings.Fields(string(info))
	if err != nil || slices.ContainsFunc(needed, func(f string) bool { return !slices.Contains(words, f) }) {
		t.Skip("this processor cannot fold")
	}
	if !folds {
		t.Errorf("the processor has %v, and the fallback is used", needed)
	}
}
