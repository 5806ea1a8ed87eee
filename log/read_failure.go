package log

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"sync/atomic"
	"syscall"

	"github.com/oncelog/oncelog/internal/partition/segment"
)

// readFailed returns the error that a reader gets for a failed read at an offset, or -1 if that is
// unknown. In a cluster it also reports the failure to the node, which repairs damage from a peer.
// Otherwise it reports damage to the operator. It returns nil for nil.
func (l *Log) readFailed(offset int64, err error) error {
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
	if l.o.ReadOnly && l.o.isFromOpen && lacksBytes(err) && !errors.Is(err, ErrCorrupt) {
		err = fmt.Errorf("%w: the writer may have removed records from %s since it was opened, so open it again: %w",
			fs.ErrNotExist, l.o.name(), err)
	}
	switch {
	case l.o.role != nil:
		l.o.role.ReadFailed(l.o.Partition, err)
	case !l.o.ReadOnly && l.metrics.damage.record(err, offset, l.front.LogStart()):
		l.o.Logger.Error("a read found damage; 'oncelog verify' lists it, and 'oncelog repair' fixes it",
			"partition", l.o.Partition.String(), "error", err)
	}
	return err
}

// foundDamage remembers the damage with the highest offset that a read has found. The log is damaged
// until its start has passed that offset, or until a cut has removed all damage that was found. It is safe for
// concurrent use.
type foundDamage struct{ last atomic.Pointer[damagedRead] }

type damagedRead struct {
	offset int64 // -1: unknown
	err    error

	lowestOffset int64 // of all damage that was found; -1: unknown
	lowestErr    error
}

// record remembers the error of a read if it shows damage. It reports whether no damage was known before.
func (d *foundDamage) record(err error, offset, logStart int64) (first bool) {
	if damage, ok := errors.AsType[*CorruptionError](err); ok {
		offset = max(offset, damage.Offset)
	} else if !errors.Is(err, ErrCorrupt) && !errors.Is(err, syscall.EIO) {
		return false
	}
	for {
		known := d.last.Load()
		first = !known.remains(logStart)
		next := damagedRead{offset: offset, err: err, lowestOffset: offset, lowestErr: err}
		switch {
		case first:
		case offset > known.offset:
			next.lowestOffset, next.lowestErr = known.lowestOffset, known.lowestErr
		case offset >= 0 && offset < known.lowestOffset:
			next.offset, next.err = known.offset, known.err
		default:
			return false
		}
		if d.last.CompareAndSwap(known, new(next)) {
			return first
		}
	}
}

// cut forgets the damage from an offset on, because those records were removed. With -1 it forgets all damage.
func (d *foundDamage) cut(offset int64) {
	for {
		known := d.last.Load()
		if known == nil || known.offset < offset {
			return
		}
		var next *damagedRead
		if known.lowestOffset < offset { // Any offset below the cut may still be damaged.
			next = &damagedRead{offset: offset - 1, err: known.lowestErr, lowestOffset: known.lowestOffset, lowestErr: known.lowestErr}
		}
		if d.last.CompareAndSwap(known, next) {
			return
		}
	}
}

// current returns the error of the damage that the log still has, or nil.
func (d *foundDamage) current(logStart int64) error {
	if known := d.last.Load(); known.remains(logStart) {
		return known.err
	}
	return nil
}

// remains reports whether the damage may still be in the log. It is false for nil.
func (r *damagedRead) remains(logStart int64) bool {
	return r != nil && (r.offset < 0 || r.offset >= logStart)
}

// lacksBytes reports whether an error means that a file of the log is too short or missing.
func lacksBytes(err error) bool {
	return !errors.Is(err, segment.ErrGone) && (errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, fs.ErrNotExist))
}
