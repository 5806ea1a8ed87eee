package raftlog

import (
	"errors"
	"io/fs"

	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/vfs"
)

// trash has the files that the log leaves to Tidy to delete, because that can take long.
type trash struct {
	due      bell     // has a token while Tidy has work
	unwanted []string // oldest first; Log.mu guards them
}

// bell wakes one goroutine.
type bell chan struct{}

func (b bell) ring() { wait.Notify(b) }

// TidyDue returns a channel that has a token when Tidy should be called.
func (l *Log) TidyDue() <-chan struct{} { return l.trash.due }

// Tidy deletes the files that the log has given up. One goroutine calls it, at the same time as any other
// method but Load. After ErrNoRoom it can be called again.
func (l *Log) Tidy() error {
	for {
		if more, err := l.removeUnwanted(); !more {
			return err
		}
	}
}

// removeUnwanted deletes one file, and reports whether there was one.
func (l *Log) removeUnwanted() (bool, error) {
	l.mu.Lock()
	unwanted := l.trash.unwanted
	l.mu.Unlock()
	if len(unwanted) == 0 {
		return false, nil
	}
	if err := l.fsys.Remove(unwanted[0]); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, OrNoRoom(err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.trash.unwanted = l.trash.unwanted[1:]
	return true, nil
}

// giveUp closes a file that is not part of the log, and leaves its deletion to Tidy.
func (l *Log) giveUp(f vfs.File) error {
	err := closeFile(f) // first, so that the deletion is what frees its blocks
	l.unwant(f.Name())
	return err
}

func (l *Log) unwant(names ...string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.trash.unwanted = append(l.trash.unwanted, names...)
	l.trash.due.ring()
}
