//go:build (!amd64 && !arm64) || purego

package goroutine

import (
	"hash/fnv"
	"runtime"
	"strings"
)

// current returns a hash of the words with which a stack trace names the goroutine, such as "goroutine 7".
func current() uint64 {
	var trace [64]byte
	n := runtime.Stack(trace[:], false)
	name, _, _ := strings.Cut(string(trace[:n]), " [")
	hash := fnv.New64a()
	hash.Write([]byte(name))
	return hash.Sum64()
}
