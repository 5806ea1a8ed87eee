//go:build (!amd64 && !arm64) || purego

package buffer

func claim(*byte, int) {}
