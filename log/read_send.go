package log

import (
	"errors"
	"fmt"
	"io/fs"
	"syscall"

	"github.com/oncelog/oncelog/internal/vfs"
)

// isSettled reports whether the files stay as they are below an offset, also when the log is opened
// again: recovery cuts only above the recorded point. A replica can be truncated below it, and so can
// the files of another process.
func (l *Log) isSettled(offset int64) bool {
	return !l.o.ReadOnly && !l.o.Replicated && offset <= l.recorded.Load()
}

// Recorded is called when the points of a checkpoint are durable.
func (h held) Recorded(p Points) {
	h.log.recorded.Store(p.RecoveryPoint)
	h.log.tier.listed.Store(p.Listed)
}

// CanSendFile reports whether SendFile may succeed. It requires that the batches were read in place
// from a writable store, and that a checkpoint covers them, so that no recovery can remove them.
func (f *Fetched) CanSendFile() bool { return f.isOpen() && f.settled }

// SendFile sends n bytes of the batches to a socket, starting at the byte position from, and returns
// the number of bytes sent. The kernel sends them from the page cache with sendfile, without a copy.
// While the socket is full, SendFile waits until the connection's write deadline, and holds no file.
// Unlike View, it cannot detect that another program changes the file before the peer has the bytes.
//
// SendFile returns errors.ErrUnsupported if CanSendFile is false, if the system is not Linux, if the
// segment has been deleted or replaced, or if the socket has failed. Write the remaining bytes inside
// View then, which either succeeds or reports the cause. SendFile also returns fs.ErrInvalid for bytes
// outside of the result, ErrFault if the file was truncated, and the errors of socket.Write.
func (f *Fetched) SendFile(socket syscall.RawConn, from, n int) (int, error) {
	if from < 0 || n < 0 || n > f.Len()-from {
		return 0, fmt.Errorf("%w: send %d bytes from byte %d of a result that has %d", fs.ErrInvalid, n, from, f.Len())
	}
	if !f.CanSendFile() {
		return 0, errors.ErrUnsupported
	}
	s := &f.sending
	if s.step == nil {
		s.step = f.sendSome
	}
	s.pos, s.left, s.err = f.end-int64(len(f.mapped)-from), n, nil
	if err := socket.Write(s.step); err != nil {
		return n - s.left, err
	}
	return n - s.left, s.err
}

// sending is the state of a call of SendFile. A result keeps it, so that a call allocates nothing.
type sending struct {
	step func(socket uintptr) (done bool) // sendSome of the state
	pos  int64                            // in the segment
	left int
	err  error
}

// sendSome sends until the socket is full.
func (f *fetchState) sendSome(socket uintptr) (done bool) {
	for s := &f.sending; s.left > 0 && s.err == nil; {
		var sent int
		var err error
		if !f.last.IsTruncated() {
			sent, err = f.window.SendFile(socket, s.pos, s.left)
		}
		s.pos, s.left = s.pos+int64(sent), s.left-sent
		switch {
		case f.last.IsTruncated():
			s.err = fmt.Errorf("send %s from offset %d: %w: the log was rewound; read again", f.window.Path(), f.from, ErrFault)
		case err == vfs.ErrWouldBlock:
			return false
		case err != nil:
			s.err = errors.ErrUnsupported
		case sent == 0:
			s.err = fmt.Errorf("send %s from offset %d: %w: the file ends at byte %d; read again", f.window.Path(), f.from, ErrFault, s.pos)
		}
	}
	return true
}
