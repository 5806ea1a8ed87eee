package log

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/producerstate"
	"github.com/oncelog/oncelog/log/storage"
)

// Owner has the methods that Options.Owned takes from a log, for the program that loaded it. On
// the log of a store they return ErrOwned or do nothing.
//
// Deprecated: load the log without Options.Owned, and use the methods of Log.
type Owner struct{ *Log }

// Own returns the Owner of a log.
//
// Deprecated: see Owner.
func Own(l *Log, _ struct{}) Owner { return Owner{l} }

// ErrOwned reports that the log belongs to a store, and that only the store may close, freeze
// or configure it.
var ErrOwned = errors.New("log: the log belongs to a store: use the methods of the store")

// Append does the same as Log.Append; in the program's own log also for a state topic.
func (o Owner) Append(ctx context.Context, b batch.Batch, options AppendOptions) (a Appended, err error) {
	err = o.AppendTo(ctx, &a, b, &options, owner.Built{})
	return a, err
}

// AppendTo does the same as Append, and stores the result in *a.
//
// Deprecated: only a store needs this.
func (o Owner) AppendTo(ctx context.Context, a *Appended, b batch.Batch, options *AppendOptions, _ owner.Built) error {
	if err := o.Log.stateOfStore(); err != nil {
		return err
	}
	return o.appendBatch(ctx, a, b, options, owner.Built{})
}

// Close does the same as Log.Close.
func (o Owner) Close(ctx context.Context) (Points, error) {
	if err := o.Log.storeOnly(); err != nil {
		return Points{}, err
	}
	return o.shut(ctx)
}

// Abandon does the same as Log.Abandon.
func (o Owner) Abandon() error { return o.do(inside.Abandon) }

// Unseat does the same as Log.Unseat.
func (o Owner) Unseat() error { return o.do(inside.Unseat) }

// StopAppends does the same as Log.StopAppends.
func (o Owner) StopAppends() {
	if o.Log.storeOnly() == nil {
		inside{o.Log}.StopAppends()
	}
}

// SetConfig does the same as Log.SetConfig.
func (o Owner) SetConfig(c Config) {
	if o.Log.storeOnly() == nil {
		o.setConfig(c)
	}
}

// Freeze makes appends wait until Thaw. It waits for another Freeze to end, unless ctx ends
// first.
func (o Owner) Freeze(ctx context.Context) error {
	return o.do(func(h inside) error { return h.Freeze(ctx) })
}

// Thaw ends a Freeze.
func (o Owner) Thaw() {
	if o.Log.storeOnly() == nil {
		o.thaw()
	}
}

// Ended reports whether the log is closed, or refuses appends because it will be.
func (o Owner) Ended() bool { return inside{o.Log}.Ended() }

// Frozen reports whether a Freeze keeps appends out. The configuration may have changed
// when it ends.
func (o Owner) Frozen() bool { return inside{o.Log}.Frozen() }

// BeginCopy begins a copy; see Copy. Until Copy.End the log removes no segments and no producer
// snapshots, unless the disk is full. For the log of a store Copy.Write returns ErrOwned: use
// Store.Snapshot.
func (o Owner) BeginCopy() *Copy {
	if err := o.Log.storeOnly(); err != nil {
		return &Copy{log: o.Log, refused: err}
	}
	return o.beginCopy()
}

// Refusals returns the refused batches that the log expects to be sent again, for the log that
// replaces it.
//
// Deprecated: only a store needs this.
func (o Owner) Refusals() producerstate.Refusals { return inside{o.Log}.Refusals() }

// Stalled returns what the longest waiting operation waits for, and since when. now is the
// time since a fixed moment, and above 0. A wait counts from the first call that saw it. A store
// reports that itself, with EventStalled.
func (o Owner) Stalled(now time.Duration) (on WaitsFor, since time.Duration) {
	if o.Log.storeOnly() != nil {
		return WaitsForNothing, now
	}
	return inside{o.Log}.Stalled(now)
}

// ShowEnded makes a read-only log show a decided transaction as ended, as the marker will
// that recovery appends. It changes nothing on disk. Errors: ErrClosed, ErrNotReadOnly.
func (o Owner) ShowEnded(m batch.Marker) error {
	return o.do(func(h inside) error { return h.ShowEnded(m) })
}

// ShownEnds returns the markers of ShowEnded for transactions that were ongoing here.
func (o Owner) ShownEnds() []batch.Marker { return inside{o.Log}.ShownEnds() }

// do calls f unless the log is that of a store.
func (o Owner) do(f func(inside) error) error {
	if err := o.Log.storeOnly(); err != nil {
		return err
	}
	return f(inside{o.Log})
}

// Unseat writes the write buffer to the segment as far as possible, and releases its memory if
// it is empty then. A log of a store returns ErrOwned: the store does it.
//
// Deprecated: only a store needs this.
func (l *Log) Unseat() error {
	if l.o.Owned {
		return ErrOwned
	}
	return l.releaseBuffer()
}

// Freeze makes appends wait until Thaw. On a log of a store it does nothing.
//
// Deprecated: only a store needs this.
func (l *Log) Freeze() {
	if !l.o.Owned {
		_ = l.freeze(context.Background()) // fails with its context only
	}
}

// Thaw ends a Freeze. On a log of a store it does nothing.
//
// Deprecated: only a store needs this.
func (l *Log) Thaw() {
	if !l.o.Owned {
		l.thaw()
	}
}

// checkNotInternalTopic returns an error if programs must not append to the log. A record in a state topic
// that was not written by Transactions or Groups makes the whole partition unreadable.
func (l *Log) checkNotInternalTopic() error {
	if l.o.Owned && l.o.Partition.Internal() {
		return fmt.Errorf("%w: %s is written by Transactions and Groups only", storage.ErrInternalTopic, l.o.Partition.Topic)
	}
	return nil
}

// storeOnly returns ErrOwned if the log is that of a store.
func (l *Log) storeOnly() error {
	if l.o.Owned {
		return ErrOwned
	}
	return nil
}

// stateOfStore returns ErrInternalTopic if the log is that of a store's state topic. The
// coordinator and the groups have its content in memory, so only they may change it.
func (l *Log) stateOfStore() error {
	if l.o.Owned {
		return l.checkNotInternalTopic()
	}
	return nil
}
