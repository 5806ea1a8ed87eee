package raftlog

import (
	"errors"
	"io/fs"
	"os"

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
	if err := l.remove(unwanted[0]); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, OrNoRoom(err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.trash.unwanted = l.trash.unwanted[1:]
	return true, nil
}

// freeStepBytes is what one step frees of a linked segment. It is the step of package freeing, which has the reasons.
var freeStepBytes = int64(os.Getpagesize()) << 11

// remove deletes a file. A link can be the last name of a segment that is far larger than the files of the log. Freeing
// that in one piece would hold up the flushes, so it is shortened in steps once nothing else can see it.
func (l *Log) remove(name string) error {
	if !isLink(name) {
		return l.fsys.Remove(name)
	}
	info, err := l.fsys.Stat(name)
	if err != nil || info.Size() <= freeStepBytes {
		return l.fsys.Remove(name)
	}
	f, err := l.fsys.OpenFile(name, os.O_RDWR, 0)
	if err != nil { // The removal does not depend on the descriptor.
		return l.fsys.Remove(name)
	}
	defer f.Close() // That frees the rest, and an error loses nothing.
	if err := l.fsys.Remove(name); err != nil {
		return err
	}
	if err := l.fsys.SyncDir(l.dir); err != nil {
		return err
	}
	for size := info.Size(); size > freeStepBytes; {
		size = (size - 1) / freeStepBytes * freeStepBytes
		if vfs.CheckOrphan(f) != nil || f.Truncate(size) != nil {
			break
		}
	}
	return nil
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
