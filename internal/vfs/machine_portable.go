//go:build !linux || portable

package vfs

// Machine returns the file system of the machine. Names are those of the operating system.
func Machine() FS { return portable{} }
