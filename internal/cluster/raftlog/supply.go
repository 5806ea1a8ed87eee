package raftlog

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/oncelog/oncelog/internal/vfs"
)

// emptyFiles is how many files Supply keeps ready: one for Retire, and one for a full file right after it.
const emptyFiles = 2

// supply has the files that the log leaves to Supply to create, because that can take long on a busy file
// system.
type supply struct {
	due   bell // has a token while Supply has work
	tried bell // gets a token after each attempt to create an empty file
	wait  Wait

	// Log.mu guards these.
	ready    []string // empty files whose names are durable
	creating string
	failure  error // of the last attempt
	lacksEnd bool  // the file endName is missing
}

// Wait waits for a limited time, and reports whether it has received from the channel.
type Wait func(<-chan struct{}) bool

// SupplyDue returns a channel that has a token when Supply should be called.
func (l *Log) SupplyDue() <-chan struct{} { return l.supply.due }

// Supply creates the files that the log will need. One goroutine calls it after the first token of SupplyDue,
// at the same time as any other method but Load. After ErrNoRoom it can be called again.
func (l *Log) Supply() (err error) {
	for s := &l.supply; err == nil; {
		l.mu.Lock()
		ready, lacksEnd := len(s.ready), s.lacksEnd
		l.mu.Unlock()
		switch {
		case ready < emptyFiles:
			err = l.addEmpty()
		case lacksEnd:
			err = l.createEnd()
		default:
			return nil
		}
	}
	return OrNoRoom(err)
}

// addEmpty makes one more empty file ready.
func (l *Log) addEmpty() error {
	f, err := l.create()
	if err == nil {
		if err = errors.Join(f.Close(), l.fsys.SyncDir(l.dir)); err != nil {
			l.unwant(f.Name()) // after a failed sync of the directory, no later one makes the name durable
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	s := &l.supply
	if err == nil {
		s.ready = append(s.ready, s.creating)
	}
	s.creating, s.failure = "", OrNoRoom(err)
	s.tried.ring()
	return err
}

// create creates a file under a name that no other has. It stores that name first.
func (l *Log) create() (vfs.File, error) {
	for n := 0; ; n++ {
		name := filepath.Join(l.dir, fmt.Sprint(n, suffix))
		if l.uses(name) {
			continue
		}
		if _, err := l.fsys.Stat(name); errors.Is(err, fs.ErrNotExist) {
			l.mu.Lock()
			l.supply.creating = name
			l.mu.Unlock()
			return l.fsys.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_EXCL, fileMode)
		} else if err != nil {
			return nil, err
		}
	}
}

// HasEmpty reports whether the log can continue in a new file without waiting for Supply.
func (l *Log) HasEmpty() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.supply.ready) > 0
}

// awaitEmpty returns the name of an empty file. If none is ready, it waits for the next attempt of Supply.
func (l *Log) awaitEmpty() (string, error) {
	s := &l.supply
	l.mu.Lock()
	defer l.mu.Unlock()
	for s.failure = nil; len(s.ready) == 0; {
		if s.failure != nil {
			return "", s.failure
		}
		s.due.ring()
		l.mu.Unlock()
		tried := s.wait(s.tried)
		l.mu.Lock()
		if !tried && len(s.ready) == 0 {
			return "", ErrNoFile
		}
	}
	return s.ready[0], nil
}

// takeEmpty opens an empty file.
func (l *Log) takeEmpty() (vfs.File, error) {
	for {
		name, err := l.awaitEmpty()
		if err != nil {
			return nil, err
		}
		f, err := l.fsys.OpenFile(name, os.O_RDWR, 0)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, OrNoRoom(err)
		}
		l.mu.Lock()
		l.supply.ready = l.supply.ready[1:]
		l.mu.Unlock()
		if l.supply.due.ring(); err == nil {
			return f, nil
		}
	}
}
