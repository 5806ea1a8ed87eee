//go:build (!amd64 && !arm64) || purego

package cleaner

func prefetch(*byte) {}
