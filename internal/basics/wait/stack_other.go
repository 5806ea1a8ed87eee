//go:build !amd64 || purego

package wait

func prefetchStack() {}
