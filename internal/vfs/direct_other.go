//go:build !linux

package vfs

// OpenDirect returns nil: only on Linux do writes go past the page cache.
func OpenDirect(FS, string) File { return nil }
