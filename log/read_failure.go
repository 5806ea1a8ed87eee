package log

import (
	"errors"
	"io"
	"io/fs"

	"github.com/oncelog/oncelog/internal/segment"
)

// readFailed returns the error that a reader gets for a failed read at an offset, or -1 if that is
// unknown. In a cluster it also reports the failure to the node, which repairs damage from a peer.
// It returns nil for nil.
func readFailed(l *Log, offset int64, err error) error {
	if err == nil || l.life.is(stageClosed) {
		return err
	}
	// The files of a read-only log belong to another process, which may shorten and remove them.
	if !l.o.ReadOnly && lacksBytes(err) && !errors.Is(err, ErrCorrupt) {
		damage := &CorruptionError{File: l.o.Dir, Offset: offset, ReadableFrom: -1, Err: err}
		if v := l.view.Load(); offset >= 0 && v.find(offset) >= 0 {
			s := v.segments[v.find(offset)]
			damage.File, damage.ReadableFrom = s.Path(segment.KindLog), v.after(s)
		}
		err = damage
	}
	if l.o.role != nil {
		l.o.role.ReadFailed(l.o.Partition, err)
	}
	return err
}

// lacksBytes reports whether an error means that a file of the log is too short or missing.
func lacksBytes(err error) bool {
	return !errors.Is(err, segment.ErrGone) && (errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, fs.ErrNotExist))
}
