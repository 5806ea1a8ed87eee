package raftlog

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/oncelog/oncelog/internal/vfs"
)

// spareFiles is how many files Supply keeps ready: one for Retire, and one for a full file right after it.
const spareFiles = 2

// supply has the files that the log leaves to Supply to create and to allocate, because both can take long on a busy
// file system. A file gets its space only when the log orders it, so that a quiet cluster takes little.
type supply struct {
	due   bell // has a token while Supply has work
	tried bell // gets a token whenever an order has ended
	wait  Wait

	// Log.mu guards these.
	spares   []spare // Space is allocated for the first one.
	working  string  // the file that Supply is creating or allocating
	order    *order  // the newest one, or nil
	lacksEnd bool    // the file endName is missing
}

// spare is a file that was never written. Its name and its size are durable.
type spare struct {
	name string
	size int64
}

// order asks Supply for a spare file of want bytes. On a full disk, it settles for need bytes, unless that is 0.
type order struct {
	need, want int64

	// Log.mu guards these.
	done bool
	err  error
}

// Wait waits for a limited time, and reports whether it has received from the channel.
type Wait func(<-chan struct{}) bool

// SupplyDue returns a channel that has a token when Supply should be called.
func (l *Log) SupplyDue() <-chan struct{} { return l.supply.due }

// Supply creates and allocates the files that the log will need. One goroutine calls it after the first token of
// SupplyDue, at the same time as any other method but Load. After ErrNoRoom it can be called again.
func (l *Log) Supply() (err error) {
	for s := &l.supply; err == nil; {
		l.mu.Lock()
		spares, o, isOrdered, lacksEnd := len(s.spares), s.order, s.isOrdered(), s.lacksEnd
		l.mu.Unlock()
		switch {
		case isOrdered:
			err = l.fill(o)
		case spares < spareFiles:
			err = l.addSpare()
		case lacksEnd:
			err = l.createEnd()
		default:
			return nil
		}
	}
	return OrNoRoom(err)
}

// isOrdered reports whether Supply has an order to fill.
func (s *supply) isOrdered() bool { return s.order != nil && !s.order.done }

// has reports whether a spare file of at least size bytes is ready.
func (s *supply) has(size int64) bool { return len(s.spares) > 0 && s.spares[0].size >= size }

// owns reports whether a file belongs to Supply.
func (s *supply) owns(name string) bool {
	return name == s.working || slices.ContainsFunc(s.spares, func(f spare) bool { return f.name == name })
}

// place replaces the order.
func (s *supply) place(need, want int64) *order {
	s.order = &order{need: need, want: max(need, want)}
	s.due.ring()
	return s.order
}

// addSpare makes one more empty file ready.
func (l *Log) addSpare() error {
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
		s.spares = append(s.spares, spare{name: s.working})
	}
	s.working = ""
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
			l.supply.working = name
			l.mu.Unlock()
			return l.fsys.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_EXCL, fileMode)
		} else if err != nil {
			return nil, err
		}
	}
}

// fill ends an order.
func (l *Log) fill(o *order) (err error) {
	for allocated := false; !allocated && err == nil; {
		if allocated, err = l.allocateSpare(o); !allocated && err == nil {
			err = l.addSpare()
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	o.done, o.err = true, OrNoRoom(err)
	l.supply.tried.ring()
	return err
}

// allocateSpare gives the first spare file the space of an order. It returns false without an error if there is no
// such file.
func (l *Log) allocateSpare(o *order) (bool, error) {
	s := &l.supply
	l.mu.Lock()
	if ready := s.has(o.want); ready || len(s.spares) == 0 {
		l.mu.Unlock()
		return ready, nil
	}
	next := s.spares[0]
	s.spares, s.working = s.spares[1:], next.name
	l.mu.Unlock()

	f, err := l.fsys.OpenFile(next.name, os.O_RDWR, 0)
	isKept := !errors.Is(err, fs.ErrNotExist)
	if err == nil {
		next.size, err = l.allocate(f, next.size, o)
		if err = errors.Join(err, f.Close()); err != nil { // Deleting the file returns the space that it has got.
			isKept = false
			l.unwant(next.name)
		}
	} else if !isKept {
		err = nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if s.working = ""; isKept {
		s.spares = slices.Insert(s.spares, 0, next)
	}
	return isKept && err == nil, err
}

// keptFreeMax is the most free space that the log leaves to the store on its disk. Without any, the store could not
// record the copy or the deletion that frees the disk.
const keptFreeMax = 256 << 10

// allocate gives a file that has some bytes the space of an order, and makes its size durable.
func (l *Log) allocate(f vfs.File, has int64, o *order) (size int64, err error) {
	grow := func(size int64) error {
		free, _ := vfs.Space(l.fsys, l.dir)
		if free >= 0 && size > has && free-(size-has) < min(l.fileBytes/8, keptFreeMax) {
			return &fs.PathError{Op: "allocate", Path: f.Name(), Err: syscall.ENOSPC}
		}
		return f.Allocate(size)
	}
	size = o.want
	err = grow(size)
	if vfs.IsFull(err) && o.need > 0 {
		size = o.need
		err = grow(size)
	}
	if err != nil {
		return 0, err
	}
	return size, f.Sync()
}

// orderAhead has a spare file of size bytes made ready, if the disk has the space for it.
func (l *Log) orderAhead(size int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if s := &l.supply; !s.has(size) && !s.isOrdered() {
		s.place(0, size)
	}
}

// GiveBack replaces a large spare file by a small one, because the disk is nearly full. It returns how many bytes
// will be free once Tidy has deleted the file. A file for which a write or an erasure waits stays.
func (l *Log) GiveBack() (bytes int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s, small := &l.supply, l.firstSize()
	if s.order != nil && s.order.need > 0 && s.order.err == nil {
		return 0
	}
	isLarge := func(f spare) bool { return f.size > small }
	for _, f := range s.spares {
		if isLarge(f) {
			bytes += f.size
			l.trash.unwanted = append(l.trash.unwanted, f.name)
		}
	}
	if bytes == 0 {
		return 0
	}
	s.spares = slices.DeleteFunc(s.spares, isLarge)
	l.trash.due.ring()
	s.place(0, small) // The entry that deletes records may need it.
	return bytes - small
}

// hasSpare reports whether a spare file of at least size bytes is ready.
func (l *Log) hasSpare(size int64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.supply.has(size)
}

// pollSpare is awaitSpare for a caller that comes back later instead of waiting. It reports whether the file is ready.
func (l *Log) pollSpare(need, want int64) (bool, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch s := &l.supply; {
	case s.isOrdered(): // Supply may be about to enlarge the file.
	case s.has(need):
		return true, nil
	case s.order != nil && s.order.need > 0 && s.order.err != nil:
		err := s.order.err
		s.order = nil
		return false, err
	default:
		s.place(need, want)
	}
	return false, nil
}

// awaitSpare returns the spare file once it has at least need bytes. If it has fewer, awaitSpare orders want bytes.
// With claim, the file then counts as taken, so that Supply leaves it alone.
func (l *Log) awaitSpare(need, want int64, claim bool) (spare, error) {
	s := &l.supply
	l.mu.Lock()
	defer l.mu.Unlock()
	for o := (*order)(nil); !s.has(need); {
		if o != nil && o.err != nil {
			s.order = nil
			return spare{}, o.err
		} else if o == nil || o.done {
			o = s.place(need, want)
		}
		l.mu.Unlock()
		tried := s.wait(s.tried)
		l.mu.Lock()
		if !tried && !s.has(need) {
			return spare{}, ErrNoFile
		}
	}
	next := s.spares[0]
	if s.order = nil; claim { // An order that is still open would allocate a file that is not needed.
		s.spares = s.spares[1:]
		s.due.ring()
	}
	return next, nil
}

// takeSpare opens a file that was never written, and returns it with its size of at least need bytes.
func (l *Log) takeSpare(need, want int64) (vfs.File, int64, error) {
	for {
		next, err := l.awaitSpare(need, want, true)
		if err != nil {
			return nil, 0, err
		}
		f, err := l.fsys.OpenFile(next.name, os.O_RDWR, 0)
		if err == nil {
			return f, next.size, nil
		} else if !errors.Is(err, fs.ErrNotExist) {
			l.mu.Lock()
			l.supply.spares = slices.Insert(l.supply.spares, 0, next)
			l.mu.Unlock()
			return nil, 0, OrNoRoom(err)
		}
	}
}
