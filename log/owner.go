package log

import (
	"context"
	"errors"
	"fmt"

	"github.com/oncelog/oncelog/log/storage"
)

// ErrOwned reports that the log belongs to a store, and that only the store may close, freeze
// or configure it.
var ErrOwned = errors.New("log: the log belongs to a store: use the methods of the store")

// Close makes all appends durable, writes the indexes, the producer snapshot, the leader epochs and the points,
// and unlocks the directory. Only a program that keeps the points itself needs the returned ones. Waiting
// calls, and a second Close, get ErrClosed.
//
// On a full disk, Close leaves out the files that do not fit, and the next recovery rebuilds them. That is no error,
// unless the program keeps the points itself. It then gets ErrNoSpace, and must not set Options.Clean next time.
//
// If an I/O error has disabled appends, Close only closes the files, and returns that error. For a log of a
// store it returns ErrOwned, so close the store instead.
func (l *Log) Close(ctx context.Context) (Points, error) {
	return finished(ctx, l, func() (Points, error) {
		if l.o.Owned {
			return l.Points(), ErrOwned
		}
		return l.shut(ctx)
	})
}

// Abandon closes the files without writing anything, and unlocks the directory. Use it after an I/O error, or
// before you remove the directory. Waiting calls get ErrClosed. For a log of a store it returns ErrOwned.
func (l *Log) Abandon() error {
	if l.o.Owned {
		return ErrOwned
	}
	return l.abandon()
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

// StopAppends makes new appends fail with ErrClosed; call Close next. On a log of a store it
// does nothing.
//
// Deprecated: only a store needs this.
func (l *Log) StopAppends() {
	if !l.o.Owned {
		_ = l.refuseAppends(context.Background()) // fails with its context only
	}
}

// SetConfig changes the configuration for all later operations. After a change to DurabilityFsync, earlier
// appends may be visible without being on the disk until the next flush. After a change to DurabilityOS,
// readers at once see the records that were waiting for a flush.
//
// If Open or Load would refuse c, the log keeps its configuration, and reports an event with ErrInvalidOptions.
// For a log of a store SetConfig does nothing, so use Store.AlterTopic instead.
func (l *Log) SetConfig(c Config) {
	if l.o.Owned {
		return
	}
	validate := c.validate
	if l.o.isFromOpen {
		validate = c.validateStrictly
	}
	if err := validate(); err != nil {
		l.reportMaintenance("configuration", fmt.Errorf("%w: %w", ErrInvalidOptions, err))
		return
	}
	l.setConfig(c)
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
	if l.o.Store.Fits() {
		return ErrOwned
	}
	return nil
}

// stateOfStore returns ErrInternalTopic if the log is that of a store's state topic. The
// coordinator and the groups have its content in memory, so only they may change it.
func (l *Log) stateOfStore() error {
	if l.o.Store.Fits() {
		return l.checkNotInternalTopic()
	}
	return nil
}
