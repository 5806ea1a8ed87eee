package vfs

import "golang.org/x/sys/unix"

// readWhole implements wholeReader with half of the system calls that a File takes. An opening
// reads several small files of each partition.
func (machine) readWhole(name string, limit int64) (b []byte, ok bool) {
	fd, err := unix.Open(name, unix.O_RDONLY|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, false
	}
	defer unix.Close(fd)
	var stat unix.Stat_t
	if unix.Fstat(fd, &stat) != nil || stat.Mode&unix.S_IFMT != unix.S_IFREG || stat.Size > limit {
		return nil, false
	}
	if b = make([]byte, stat.Size); len(b) == 0 {
		return b, true
	}
	n, err := unix.Pread(fd, b, 0)
	return b, err == nil && n == len(b)
}
