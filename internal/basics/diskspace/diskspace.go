// Package diskspace measures the space of a file system, as df does.
package diskspace

// Of returns how many bytes this user can still write to the file system of a directory, and its size. Both are -1
// if the file system has no limit, or does not say.
func Of(dir string) (free, total int64) { return measure(dir) }
