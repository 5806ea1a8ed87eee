package log

import (
	"context"
	"errors"
	"fmt"

	"github.com/oncelog/oncelog/internal/partition/loghost"
	"github.com/oncelog/oncelog/internal/partition/quorum"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log/internal/frontier"
)

// mayTake reports whether batches may take n more bytes of the disk while the reserve is exposed.
func (w *Workers) mayTake(n int64) bool { return w == nil || w.room.MayTake(n) }

// Room returns the Room that all logs of these workers share.
func (in workersInside) Room() *loghost.Room { return &in.Of.room }

// Need returns what the disk has refused the logs of w.
func (in workersInside) Need() *vfs.Need { return in.Of.need() }

// need returns what the disk has refused, or nil if w is nil.
func (w *Workers) need() *vfs.Need {
	if w == nil {
		return nil
	}
	return &w.room.Need
}

// noteNeed records that so many bytes got ErrNoSpace, unless the reason is not the log's own disk.
func (l *Log) noteNeed(err error, size int) {
	if !errors.Is(err, quorum.ErrClusterFull) {
		l.o.Workers.need().Refused(int64(size))
	}
}

// errShort is the error of appends during a shortage.
var errShort = fmt.Errorf("%w: what is left is kept for what frees more", ErrNoSpace)

// shortage returns why new data is refused at the moment, or nil.
func (l *Log) shortage() error {
	if l.isJournalOutOfSpace() {
		return errJournalFull
	}
	if w := l.o.Workers; w != nil && w.room.IsShort() {
		return errShort
	}
	if l.alone.spare.Load().IsReleased() {
		return errShort
	}
	return nil
}

// The next methods of Workers accept nil, as in a log without workers.

// withReserve runs an operation that frees space or ends a transaction. After ErrNoSpace it runs
// it again with the space that the store reserves for that.
func (w *Workers) withReserve(do func() error) error {
	for tries := 1; ; tries++ {
		given := w.reserveReleases()
		if err := do(); !vfs.IsFull(err) || tries == reserveTries || !w.releaseReserve(given, false) {
			return err
		}
	}
}

// reserveTries is how often such an operation is tried. The keeper releases its space in two
// steps, and may have reserved it again in between.
const reserveTries = 4

// reserveReleases returns how often the store has released reserved space.
func (w *Workers) reserveReleases() int64 {
	if w != nil {
		return w.room.Releases()
	}
	return 0
}

// releaseReserve releases reserved space, unless another goroutine did so since given was read. It
// reports whether more space is available than then. With keepHalf, the second half stays reserved.
func (w *Workers) releaseReserve(given int64, keepHalf bool) bool {
	if w == nil {
		return false
	}
	if !w.room.HasKeeper() { // Otherwise the keeper begins with this space.
		return w.advances.giveBack()
	}
	return w.reserveReleases() != given || w.room.Release(keepHalf) || w.reserveReleases() != given
}

// reservedSpace helps a reserved append on a full disk.
type reservedSpace struct {
	log   *Log
	tries int
	given int64 // at the last try
}

// free frees space for another try, and reports whether that may succeed. The first time it
// only writes the journal and the write buffer to the segments, where space is allocated
// already. With d.try it does not wait for that.
//
// Another program can take whatever is released, and deleting a topic needs half of the reserve. So that half goes
// neither to a batch that ends no transaction, nor to a new journal, which is larger than the whole reserve.
func (r *reservedSpace) free(ctx context.Context, d *demand) bool {
	l := r.log
	keepHalf := d.reserve == ReserveQuarter || l.writer.Load() == nil
	if r.tries == reserveTries || (r.tries > 0 && !l.o.Workers.releaseReserve(r.given, keepHalf)) {
		return false
	}
	r.tries, r.given = r.tries+1, l.o.Workers.reserveReleases()
	if !d.try && l.journal() != nil {
		_ = l.finish(ctx, l.drainMemory) // the append is tried again, and returns the cause if it fails
	}
	return ctx.Err() == nil
}

// drainMemory empties the journal if it is full, and writes the write buffer to the segments.
func (l *Log) drainMemory() error {
	err := l.o.host.Backing.Unblock()
	l.o.Workers.releaseMemory()
	return err
}

// freeJournalFor empties a full journal for which a reserved append waits, using the space that the
// store reserves. It reports whether the journal has room again.
func (l *Log) freeJournalFor(ctx context.Context, p frontier.Target) bool {
	return p.Offset <= l.reservedEnd.Load() &&
		l.finish(ctx, func() error { return l.o.Workers.withReserve(l.o.host.Backing.Unblock) }) == nil
}

// notifySpace notifies the store that there may be more space.
func (w *Workers) notifySpace() {
	if w != nil {
		w.room.NotifySpace()
	}
}

// runOut notifies the store that there is no space for data that was accepted, and returns err.
func (w *Workers) runOut(err error) error {
	if w != nil {
		w.room.RunOut()
	}
	return err
}
