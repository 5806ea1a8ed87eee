package log

import (
	"errors"
	"fmt"

	"github.com/oncelog/oncelog/log/storage"
)

// ErrOwned reports that the log belongs to a store, and that only the store may close, freeze
// or configure it.
var ErrOwned = errors.New("log: the log belongs to a store: use the methods of the store")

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
