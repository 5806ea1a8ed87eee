package vfs

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strconv"
)

// lockFileBytesMax is the largest part of a lock file that is read to find its holder.
const lockFileBytesMax = 64

// holder describes the process that holds a lock. The zero value is an unknown process.
type holder struct {
	pid     int  // 0: unknown
	foreign bool // it holds another kind of lock than this package, like Apache Kafka
}

// pidLine returns the content of a lock file. Its length does not depend on the pid, so
// that the random choices of Mem are the same in every process.
func pidLine(pid int) []byte {
	return fmt.Appendf(nil, "%-10d\n", pid)
}

// parsePID returns the pid in a lock file, or 0 if there is none. Kafka leaves its lock
// file empty.
func parsePID(b []byte) int {
	pid, err := strconv.Atoi(string(bytes.TrimSpace(b)))
	if err != nil || pid < 0 {
		return 0
	}
	return pid
}

// lockedError returns the error for a lock that another process holds. It wraps
// ErrLocked, and its text says which process to stop.
func lockedError(name string, h holder) error {
	var who string
	switch {
	case h.pid == os.Getpid() && !h.foreign: // The first process of every container has the id 1.
		who = fmt.Sprintf("by this process (%d), which has it open already; close that store or log first, or share it. "+
			"If a process with the same id in another container has it, stop that container", h.pid)
	case h.pid > 0 && h.foreign:
		who = fmt.Sprintf("by process %d, another program such as Apache Kafka; stop it first", h.pid)
	case h.pid > 0:
		who = fmt.Sprintf("by process %d; stop it first", h.pid)
	default:
		who = "by another program such as Apache Kafka; stop it first"
	}
	return &fs.PathError{Op: "lock", Path: name, Err: fmt.Errorf("%w %s", ErrLocked, who)}
}

// noteHolder writes the pid into a lock file. The pid is only information: a full disk
// must not prevent users from opening a store to free space.
func noteHolder(f File) error {
	line := pidLine(os.Getpid())
	err := f.Truncate(0)
	if err == nil {
		_, err = f.WriteAt(line, 0)
	}
	if IsFull(err) {
		return nil
	}
	return err
}

// notedHolder returns the pid in a lock file, or 0 if it has none or cannot be read.
func notedHolder(f File) int {
	b := make([]byte, lockFileBytesMax)
	n, err := f.ReadAt(b, 0)
	if err != nil && err != io.EOF {
		return 0
	}
	return parsePID(b[:n])
}

// lockTries is the largest number of attempts if the file is removed each time by another
// holder.
const lockTries = 100

// lockNamed calls once until it returns a lock or an error.
//
// The holder may remove the file before it releases the lock. Another process that opened
// the file before would then lock a file without a name, which excludes no one. Therefore
// a lock is valid only if the name still refers to the locked file, and only its holder
// may remove the file.
func lockNamed(name string, once func(name string) (io.Closer, error)) (io.Closer, error) {
	for range lockTries {
		if l, err := once(name); l != nil || err != nil {
			return l, err
		}
	}
	return nil, lockedError(name, holder{})
}

// heldLock is a lock that belongs to the descriptor of a file.
//
// A child process has a copy of every descriptor between its fork and its exec, and the lock lasts
// until the last copy is closed. So closing the file is not enough to release the lock.
type heldLock struct {
	f      File
	unlock func() error
}

// Close empties the file and releases the lock. Kafka writes no pid, so an old pid in the
// file would be mistaken for that of a later holder.
func (l heldLock) Close() error { return errors.Join(l.f.Truncate(0), l.unlock(), l.f.Close()) }

// errNegativePos: the requested position is before the start of the file.
var errNegativePos = errors.New("negative position")
