package log

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/owner"
	"github.com/oncelog/oncelog/internal/producerstate"
	"github.com/oncelog/oncelog/log/storage"
)

// ErrOwned reports that the log belongs to a store, and that only the store may close, freeze
// or configure it.
var ErrOwned = errors.New("log: the log belongs to a store: use the methods of the store")

// Close ends the log cleanly: it flushes everything, trims the active segment, and writes
// and syncs indexes, producer snapshot and leader epochs. It returns the points to record.
// If appends are disabled it closes the files only, and returns why. Waiters get ErrClosed.
//
// A log of a store returns ErrOwned: close the store.
func (l *Log) Close(ctx context.Context) (Points, error) {
	return finished(ctx, l, func() (Points, error) {
		if l.o.Owned {
			return l.Points(), ErrOwned
		}
		return l.shut(ctx)
	})
}

// Abandon closes the files without writing, as after an I/O error or before the directory
// is removed. Waiters get ErrClosed. A log of a store returns ErrOwned.
func (l *Log) Abandon() error {
	if l.o.Owned {
		return ErrOwned
	}
	return l.abandon()
}

// Unseat writes the write buffer to the segment as far as possible, and releases its memory if
// it is empty then. A log of a store returns ErrOwned: the store does it.
func (l *Log) Unseat() error {
	if l.o.Owned {
		return ErrOwned
	}
	return l.releaseBuffer()
}

// Freeze makes appends wait until Thaw. On a log of a store it does nothing.
func (l *Log) Freeze() {
	if !l.o.Owned {
		_ = l.freeze(context.Background()) // fails with its context only
	}
}

// Thaw ends a Freeze. On a log of a store it does nothing.
func (l *Log) Thaw() {
	if !l.o.Owned {
		l.thaw()
	}
}

// StopAppends makes new appends fail with ErrClosed; call Close next. On a log of a store it
// does nothing.
func (l *Log) StopAppends() {
	if !l.o.Owned {
		_ = l.refuseAppends(context.Background()) // fails with its context only
	}
}

// SetConfig changes the configuration from the next operation on. If the durability level
// rises, older appends may be visible without being on the device until the next flush. If
// it falls, readers see at once what waited for a flush. On a log of a store it does
// nothing: use Store.AlterTopic.
func (l *Log) SetConfig(c Config) {
	if !l.o.Owned {
		l.setConfig(c)
	}
}

// foreign returns an error if programs must not append to the log. A record in a state topic
// that was not written by Transactions or Groups makes the whole partition unreadable.
func (l *Log) foreign() error {
	if l.o.Owned && l.o.Partition.Internal() {
		return fmt.Errorf("%w: %s is written by Transactions and Groups only", storage.ErrInternalTopic, l.o.Partition.Topic)
	}
	return nil
}

// Owner adds to a log the methods that only its store may use.
type Owner struct{ *Log }

// Own returns the owner's view of a log. It is for the packages of this module only.
func Own(l *Log, _ owner.Key) Owner { return Owner{l} }

// Append does the same as Log.Append, also for state topics.
func (o Owner) Append(ctx context.Context, b batch.Batch, options AppendOptions) (a Appended, err error) {
	err = o.appendBatch(ctx, &a, b, &options, false)
	return a, err
}

// AppendTo does the same as Append, and stores the result in *a. With built the caller promises
// that it made b with a batch.Builder, as a producer or coordinator may send it, and that the
// records have at most batch.DefaultDecompressedMax bytes. Checksum and structure are not
// checked then; the rules of the topic are.
func (o Owner) AppendTo(ctx context.Context, a *Appended, b batch.Batch, options *AppendOptions, built owner.Built) error {
	return o.appendBatch(ctx, a, b, options, built.Is())
}

// Close does the same as Log.Close.
func (o Owner) Close(ctx context.Context) (Points, error) { return o.shut(ctx) }

// Abandon does the same as Log.Abandon.
func (o Owner) Abandon() error { return o.abandon() }

// Unseat does the same as Log.Unseat.
func (o Owner) Unseat() error { return o.releaseBuffer() }

// StopAppends does the same as Log.StopAppends.
func (o Owner) StopAppends() { _ = o.refuseAppends(context.Background()) } // fails with its context only

// SetConfig does the same as Log.SetConfig.
func (o Owner) SetConfig(c Config) { o.setConfig(c) }

// Freeze makes appends wait until Thaw. It waits for another Freeze to end, unless ctx ends
// first.
func (o Owner) Freeze(ctx context.Context) error { return o.freeze(ctx) }

// Thaw ends a Freeze.
func (o Owner) Thaw() { o.thaw() }

// Ended reports whether the log is closed, or refuses appends because it will be.
func (o Owner) Ended() bool { return o.closed.Load() || o.closing.Load() }

// Frozen reports whether a Freeze keeps appends out. The configuration may have changed
// when it ends.
func (o Owner) Frozen() bool { return o.isFrozen() }

// BeginCopy begins a copy; see Copy. Until Copy.End the log removes no segments and no producer
// snapshots, unless the device is full.
func (o Owner) BeginCopy() *Copy { return o.beginCopy() }

// Refusals returns the refused batches that the log expects to be sent again, for the log that
// replaces it.
func (o Owner) Refusals() producerstate.Refusals { return o.refusalsNow() }

// Stalled returns what the longest waiting operation waits for, and since when. now is the
// time since a fixed moment, and above 0. A wait counts from the first call that saw it.
func (o Owner) Stalled(now time.Duration) (on WaitsFor, since time.Duration) {
	return o.stalledOn(now)
}

// ShowEnded makes a read-only log show a decided transaction as ended, as the marker will
// that recovery appends. It changes nothing on disk. Errors: ErrClosed, ErrNotReadOnly.
func (o Owner) ShowEnded(m batch.Marker) error { return o.showEnded(m) }

// ShownEnds returns the markers of ShowEnded for transactions that were ongoing here.
func (o Owner) ShownEnds() []batch.Marker { return o.shownEnds() }
