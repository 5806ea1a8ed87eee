package raftlog

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"

	"github.com/oncelog/oncelog/internal/basics/crc32c"
	"github.com/oncelog/oncelog/internal/vfs"
)

// Load reads the log that began at an origin, and makes what it has read durable. It leaves out a
// torn tail, and old files that are damaged if all their entries were applied. Of those old
// files it reads only the records; their data is checked when it is read.
//
// After ErrDamaged no file has changed, and the log has the entries before the damage as far as they
// can be found. It can then only be read, closed or begun again. After ErrNoRoom the log is loaded,
// and Settle must make it durable.
func (l *Log) Load(o Origin) error {
	vfs.TakeOldError(l.fsys, filepath.Join(l.dir, endName))
	newest, tail, err := l.scanFiles(o, os.O_RDWR)
	if err != nil {
		return err
	}
	return l.takeOver(newest, tail)
}

// LastData returns the index of the last entry that is not empty in the log of a stopped node, or 0 if there is
// none. It changes no file. Errors: ErrDamaged, those of the file system.
func LastData(fsys vfs.FS, dir string, o Origin) (uint64, error) {
	l := New(fsys, dir, 0, nil)
	defer l.Close() // nothing was written
	if _, _, err := l.scanFiles(o, os.O_RDONLY); err != nil {
		return 0, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for index := l.last.Index; index > l.base.Index; index-- {
		if f, _ := l.fileOfLocked(index); f.slot(index).size > 0 {
			return index, nil
		}
	}
	return 0, nil
}

// scanFiles opens the files with a flag of package os, and finds their entries. It returns the newest file and
// the result of scanNewest.
func (l *Log) scanFiles(o Origin, flag int) (newest *file, tail int64, err error) {
	files, err := l.openFiles(o, flag)
	if err != nil {
		return nil, 0, err
	}
	if len(files) == 0 {
		return nil, 0, fmt.Errorf("%w: %s has none of its files", ErrDamaged, l.dir)
	}
	newest = files[len(files)-1]
	tail, err = l.scanNewest(newest)
	n := 0
	if err == nil || errors.Is(err, ErrDamaged) {
		var older error
		n, older = scanOlder(files)
		err = cmp.Or(older, err)
	}
	for _, f := range files[:n] {
		err = errors.Join(err, f.Close())
	}
	l.adopt(files[n:])
	l.restorePins()
	l.settleLinks(newest)
	if err == nil && l.base.Index > l.progress.Applied {
		err = fmt.Errorf("%w: the entries before %s are missing", ErrDamaged, files[n].Name())
	}
	return newest, tail, err
}

// takeOver makes the files of an earlier process durable and writable, and removes those that the log does not use.
func (l *Log) takeOver(newest *file, tail int64) error {
	// The unproven writes, or the header of an empty file, may be in the page cache only, even marked as clean.
	b := make([]byte, newest.end-tail)
	if _, err := newest.ReadAt(b, tail); err != nil {
		return err
	}
	for pos, data := range newest.unproven { // Their segments may have them in the page cache only.
		copy(b[pos-tail:], data)
	}
	newest.unproven = nil
	l.unstored = &unstored{pos: tail, bytes: b}
	if err := l.removeOthersSoon(); err != nil { // first, because it frees space
		return err
	}
	l.supply.due.ring()
	err := l.Settle()
	if err != nil {
		newest.unsettled.Store(new(vfs.SyncCause(err)))
	}
	for _, f := range l.files { // later writes go into all of them
		if err == nil {
			err = vfs.DropStale(l.fsys, f.Name(), f.File)
		}
		if err != nil {
			f.abandoned = true
		}
	}
	return OrNoRoom(err)
}

// removeOthersSoon is removeOthers, but leaves the files to Tidy if the disk is too full to remove them.
func (l *Log) removeOthersSoon() error {
	if err := l.removeOthers(); !lacksRoom(err) {
		return err
	}
	names, err := l.names()
	l.unwant(slices.DeleteFunc(names, l.uses)...)
	return err
}

// openFiles opens the files of a log, in the order of their use, and finds their links.
func (l *Log) openFiles(o Origin, flag int) (files []*file, err error) {
	names, err := l.names()
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, name := range names {
		if isLink(name) {
			continue
		}
		f, openErr := l.openFile(name, o, flag)
		if err = errors.Join(err, openErr); f != nil {
			files = append(files, f)
		}
	}
	if err != nil {
		for _, f := range files {
			err = errors.Join(err, f.Close())
		}
		return nil, err
	}
	slices.SortFunc(files, func(a, b *file) int { return cmp.Compare(a.sequence, b.sequence) })
	l.findLinks(names, files)
	return files, nil
}

// openFile returns nil for a file without a valid header of this log.
func (l *Log) openFile(name string, o Origin, flag int) (*file, error) {
	if flag != os.O_RDONLY {
		vfs.TakeOldError(l.fsys, name)
	}
	f, err := l.fsys.OpenFile(name, flag, 0)
	if err != nil {
		return nil, err
	}
	b := make([]byte, headerBytes)
	if _, err := f.ReadAt(b, 0); err != nil && err != io.EOF {
		return nil, errors.Join(err, f.Close())
	}
	h, ok := decodeHeader(b)
	if !ok || h.origin != o {
		return nil, f.Close()
	}
	return &file{File: f, header: h, end: blockBytes}, nil
}

// scanNewest reads the newest file, and returns the position of its first write that no other one proves.
func (l *Log) scanNewest(f *file) (tail int64, err error) {
	reached, err := l.readEnd(f)
	if err != nil {
		return 0, err
	}
	s, err := l.scanVerified(f, reached)
	l.progress, l.marked = s.progress, s.marked
	if err != nil {
		return 0, err
	}
	if s.size < f.size {
		return 0, fmt.Errorf("%w: %s has %d bytes, want %d", ErrDamaged, f.Name(), s.size, f.size)
	}
	if bytes.Equal(s.bytes(sealPos, len(f.seal())), f.seal()) {
		return 0, fmt.Errorf("%w: the file after %s is missing", ErrDamaged, f.Name())
	}
	for pos := f.end + blockBytes; pos < s.size; pos += blockBytes {
		r, _, ok := s.record(pos, f.salt)
		if !ok || r.flags&flagFirst == 0 {
			continue
		}
		if r.proves(pos) > f.end {
			return 0, fmt.Errorf("%w: %s cannot be read at position %d, but a later write follows at %d", ErrDamaged, f.Name(), f.end, pos)
		}
		f.abandoned = true
	}
	if s.err != nil {
		return 0, s.err
	}
	return s.tail, checkEnd(f, reached)
}

// scanVerified finds the whole writes of the newest file. It reads the segments only for outlined writes that nothing
// proves. Damage in a segment therefore never costs the node its vote if the store has applied that entry.
func (l *Log) scanVerified(f *file, reached position) (*scanner, error) {
	empty := scanner{f: f, verify: true, limit: math.MaxInt64, progress: f.progress, marked: true}
	s := empty
	if err := s.scan(); err != nil {
		return &s, err
	}
	proven := s.tail
	if reached.sequence == f.sequence {
		proven = max(proven, reached.pos)
	}
	f.unproven = map[int64][]byte{}
	for _, one := range f.slots {
		if one.outline == nil || one.pos < proven {
			continue
		}
		data := make([]byte, one.size)
		err := l.readOutlined(one.outline, data)
		switch {
		case err == nil:
			f.unproven[one.pos] = data
			continue
		case vfs.IsOutOfFiles(err):
			return &s, err
		case err != errWrongData:
			return &s, fmt.Errorf("%w: %w", ErrDamaged, err)
		}
		s = empty
		s.limit, f.slots, f.end = one.pos, nil, blockBytes
		err = s.scan()
		maps.DeleteFunc(f.unproven, func(pos int64, _ []byte) bool { return pos >= f.end })
		return &s, err
	}
	return &s, nil
}

// scanOlder reads the files before the newest one backwards, as far as they lead up to it. It returns
// the number of those that are left.
func scanOlder(files []*file) (int, error) {
	for n := len(files) - 1; n > 0; n-- {
		f, next := files[n-1], start(files[n:])
		if f.sequence+1 != files[n].sequence {
			return n, nil
		}
		if f.prev.Index >= next.Index { // a later file replaces all its entries
			continue
		}
		if err := (&scanner{f: f, limit: math.MaxInt64}).scan(); err != nil {
			return n, err
		}
		if f.lastID().Index < next.Index || f.slot(next.Index).term != next.Term {
			return n, nil
		}
	}
	return 0, nil
}

func (l *Log) adopt(files []*file) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.base = files[0].prev
	for _, f := range files {
		f.before = l.volumeLocked(f.prev.Index)
		l.files, l.last = append(l.files, f), f.lastID()
		l.base = start(l.files)
	}
}

func (f *file) lastID() ID {
	if len(f.slots) == 0 {
		return f.prev
	}
	return ID{f.prev.Index + uint64(len(f.slots)), f.slots[len(f.slots)-1].term}
}

// scanner finds the whole writes of a file.
type scanner struct {
	f      *file
	verify bool  // the data too, unless it is outlined
	limit  int64 // a write that ends after this position does not count

	size     int64
	window   []byte // the bytes from windowAt on
	windowAt int64
	err      error

	tail     int64 // position of the first whole write that no later whole one proves
	progress Progress
	marked   bool
}

const windowBytes = 256 << 10

// scan fills the slots of the file, and moves its end.
func (s *scanner) scan() (err error) {
	if s.size, err = s.f.Size(); err != nil {
		return err
	}
	for s.write() {
	}
	return s.err
}

// write takes the write at the end of the file, if it is whole.
func (s *scanner) write() bool {
	f := s.f
	slots, pos, chain := f.slots, f.end, f.salt
	for {
		r, next, ok := s.record(pos, chain)
		if !ok || (r.flags&flagFirst != 0) != (pos == f.end) {
			return false
		}
		one := r.slot(pos)
		if r.flags&flagMark == 0 {
			slots = append(slots, one)
		}
		isOutline := r.flags&flagOutline != 0
		if r.id.Index != f.prev.Index+uint64(len(slots)) || one.end() > s.size ||
			s.verify && !isOutline && !matches(one.kind, s.bytes(one.pos, int(one.size)), one.sum) {
			return false
		}
		if pos, chain = one.end(), next; r.flags&flagLast == 0 {
			continue
		}
		end := roundUp(pos)
		if isOutline {
			if end, ok = s.takeOutlines(slots[len(f.slots):], end); !ok {
				return false
			}
		}
		if end > s.limit {
			return false
		}
		s.tail, s.progress, s.marked = max(r.proves(f.end), blockBytes), r.progress, r.flags&flagMark != 0
		f.slots, f.end = slots, end
		return true
	}
}

// takeOutlines turns the slots of outlines into those of their data, whose places begin at a position. It returns
// the end of these places, and whether all outlines are whole.
func (s *scanner) takeOutlines(slots []slot, place int64) (end int64, ok bool) {
	for i, one := range slots {
		b := s.bytes(one.pos, int(one.size))
		d, ok := decodeOutline(b)
		if !ok || crc32c.Sum(b) != one.sum {
			return 0, false
		}
		slots[i] = outlinedSlot(s.f, one, d, place, needsSegments)
		place = roundUp(slots[i].end())
	}
	return place, place <= s.size
}

func (s *scanner) record(pos int64, chain uint32) (record, uint32, bool) {
	if b := s.bytes(pos, recordBytes); b != nil {
		return decodeRecord(b, chain)
	}
	return record{}, 0, false
}

// bytes returns n bytes of the file, or nil if it ends before or cannot be read.
func (s *scanner) bytes(pos int64, n int) []byte {
	if s.err != nil || pos+int64(n) > s.size {
		return nil
	}
	if pos < s.windowAt || pos+int64(n) > s.windowAt+int64(len(s.window)) {
		size := int(min(int64(max(n, windowBytes)), s.size-pos))
		s.window, s.windowAt = slices.Grow(s.window[:0], size)[:size], pos
		if got, err := s.f.ReadAt(s.window, pos); got < size {
			s.err = err
			return nil
		}
	}
	return s.window[pos-s.windowAt:][:n]
}
