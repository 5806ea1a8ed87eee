package raftlog

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"sync"
	"syscall"

	"github.com/oncelog/oncelog/internal/basics/bufpool"
	"github.com/oncelog/oncelog/internal/cluster/pins"
	"github.com/oncelog/oncelog/internal/partition/quorum"
	"github.com/oncelog/oncelog/internal/vfs"
)

// Filling writes the data of an outlined entry into its reserved place, so that it no longer needs the segments. One
// rule decides when: an entry pins the bytes that it refers to until it is trimmed, and it is filled before any of them
// changes. The rule does not ask whether the entry is committed, applied or replaced. Removing a whole segment changes
// no byte, because the log keeps a link to it; see link.go.
//
// The goroutine that wants to change the segment does the filling, with descriptors of its own. The goroutine that
// changes the log never waits for it. It deletes a trimmed file that is being filled, instead of using it again.

// filler is the state of filling.
type filler struct {
	failed func(error) // set by StoreFS; may be nil

	mu      sync.Mutex // held during a filling; comes before Log.mu
	failure error      // A write or a sync has failed, so no later sync counts.
}

// StoreFS returns the file system through which everything else in the node's directory must be changed. failed is
// called if entries cannot be filled any more because of an I/O error. It may be nil.
func (l *Log) StoreFS(failed func(error)) vfs.FS {
	l.filler.failed = failed
	return l.pins
}

// eachOutline calls do for the outlined entries that need segments, with their indexes.
func (l *Log) eachOutline(do func(index uint64, o *outline)) {
	for _, f := range l.files {
		for i, s := range f.slots {
			if s.outline != nil && !s.outline.isDone() {
				do(f.prev.Index+1+uint64(i), s.outline)
			}
		}
	}
}

// restorePins pins all that the loaded entries refer to.
func (l *Log) restorePins() {
	hasName := map[*link]bool{}
	l.eachOutline(func(_ uint64, o *outline) {
		for _, e := range o.extents {
			name, k := l.segmentName(e.path), l.linkOf(o, e.path)
			if k != nil {
				if len(k.holders) == 0 {
					hasName[k] = l.mayBeSameFile(name, k)
				}
				k.holders = append(k.holders, o)
			}
			if k == nil || hasName[k] {
				l.pins.Restore(o, pins.Range{Name: name, From: e.from, To: e.to})
			}
		}
	})
}

// releasePins removes the pins and the links that are no longer needed.
func (l *Log) releasePins() {
	l.pins.Release((*outline).isDone)
	l.releaseLinks()
}

// unpinTrimmed releases the segments of the trimmed entries. Those stay readable only while their segments do not change.
func (l *Log) unpinTrimmed() {
	isAny := false
	for _, f := range l.files {
		last := min(l.reusable, f.lastID().Index)
		for index := max(l.unpinned, f.prev.Index) + 1; index <= last; index++ {
			if o := f.slot(index).outline; o != nil {
				o.need.Store(needsNothing)
				isAny = true
			}
		}
	}
	l.unpinned = max(l.unpinned, l.reusable)
	if isAny {
		l.releasePins()
	}
}

// Fill fills the entries after an index. Only the goroutine that changes the log may call it.
func (l *Log) Fill(after uint64) error {
	var due []*outline
	l.eachOutline(func(index uint64, o *outline) {
		if index > after {
			due = append(due, o)
		}
	})
	return l.rescue(due)
}

// needingSegments returns the entries of a list that need their segments, oldest first. A write in flight still has its
// data in memory, and is left to write it.
func needingSegments(list []*outline) []*outline {
	list = slices.DeleteFunc(slices.Clone(list), func(o *outline) bool {
		return o.need.CompareAndSwap(needsStoring, needsNothing) || o.isDone()
	})
	slices.SortFunc(list, func(a, b *outline) int { return a.position().compare(b.position()) })
	return slices.Compact(list)
}

// rescue fills some entries.
func (l *Log) rescue(due []*outline) error {
	defer l.releasePins()
	for due = needingSegments(due); len(due) > 0; {
		n := 1
		for n < len(due) && due[n].file == due[0].file {
			n++
		}
		if err := l.fillFile(due[0].file, due[:n]); err != nil {
			return fmt.Errorf("copy entries from the segments into %s: %w", due[0].file.Name(), err)
		}
		due = due[n:]
	}
	return nil
}

// fillFile fills some entries of one file. After a shortage it can be called again.
func (l *Log) fillFile(f *file, due []*outline) error {
	x := &l.filler
	x.mu.Lock()
	defer x.mu.Unlock()
	if due = slices.DeleteFunc(slices.Clone(due), (*outline).isDone); len(due) == 0 || x.failure != nil {
		return x.failure
	}
	return l.fillLocked(f, due, nil)
}

// fillLocked fills some entries of one file. other is nil, or the data of the only entry from another node. The caller
// holds filler.mu, and no filling has failed.
func (l *Log) fillLocked(f *file, due []*outline, other []byte) error {
	x := &l.filler
	if cause := f.unsettled.Load(); cause != nil {
		return *cause
	}
	err := l.writePlaces(f, due, other)
	switch {
	case f.isGone.Load(): // It may have been closed or deleted meanwhile.
		return nil
	case err == nil, errors.Is(err, fs.ErrClosed), vfs.IsShortage(err) && !vfs.IsFailedSync(err):
		return err
	}
	x.failure = failureOf(err)
	if x.failed != nil {
		x.failed(x.failure)
	}
	return x.failure
}

// failureOf returns the error of all fillings after one has failed. The store gets it from an operation on a segment,
// so it wraps no cause that the store would wait out, or take for a segment that is already removed.
func failureOf(err error) error {
	cause := vfs.SyncCause(err)
	if vfs.IsShortage(cause) || errors.Is(cause, fs.ErrNotExist) {
		return fmt.Errorf("%w: %v", quorum.ErrLogFailed, err)
	}
	return fmt.Errorf("%w: %w", quorum.ErrLogFailed, cause)
}

// writePlaces makes the data of some entries durable in their places. Of a damaged entry it keeps the intact batches.
// That entry also keeps its pins, because a repair of the segment may make it whole again.
func (l *Log) writePlaces(f *file, due []*outline, other []byte) (err error) {
	out, err := l.openPlaces(f)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, out.close()) }()
	if !l.setFilling(f, true) { // Only now is it certain that the name has led to this file.
		return nil
	}
	defer l.setFilling(f, false)

	var filled []*outline
	for _, o := range due {
		isFilled, err := l.writePlace(out, o, other)
		if err != nil {
			return err
		}
		if isFilled {
			filled = append(filled, o)
		}
	}
	if err := out.file.Datasync(); err != nil {
		return err
	}
	for _, o := range filled {
		o.isFilled.Store(true)
		o.need.Store(needsNothing)
	}
	return nil
}

// writePlace writes as much of an entry into its place as is intact here or in other, and reports whether that is all.
func (l *Log) writePlace(out *placeWriter, o *outline, other []byte) (bool, error) {
	buffer := bufpool.Get(int(o.slot.size))
	defer bufpool.Put(buffer)
	found, err := l.gather(o, buffer.B, other)
	if err == nil && !found.isPlaced {
		err = out.write(padded(buffer.B), o.slot.pos)
	}
	return found.isWhole, err
}

// placeWriter writes into a file of the log beside the log's own writer. Both use direct writes where those work,
// because the kernel does not keep concurrent direct and buffered writes apart.
type placeWriter struct {
	file   vfs.File
	direct vfs.File // nil: writes use the page cache
}

func (l *Log) openPlaces(f *file) (*placeWriter, error) {
	fsys := vfs.Guard(l.fsys) // A guard of its own, so that no sync of the log waits for this one.
	file, err := fsys.OpenFile(f.Name(), os.O_WRONLY, 0)
	if err != nil {
		return nil, err
	}
	return &placeWriter{file, vfs.OpenDirect(fsys, f.Name())}, nil
}

func (w *placeWriter) write(vectors [][]byte, pos int64) error {
	if w.direct != nil {
		stage := vfs.TakeStage()
		defer stage.Release()
		if err := writeDirect(w.direct, stage[:], vectors, pos); !errors.Is(err, syscall.EINVAL) {
			return err
		}
	}
	_, err := w.file.WriteVAt(vectors, pos)
	return err
}

func (w *placeWriter) close() error {
	if w.direct == nil {
		return closeFile(w.file)
	}
	return errors.Join(closeFile(w.direct), closeFile(w.file))
}

// setFilling records whether a file is being filled, and reports whether it is still part of the log.
func (l *Log) setFilling(f *file, isFilling bool) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	f.isFilling = isFilling && !f.isGone.Load()
	return !f.isGone.Load()
}

func (l *Log) isFilling(f *file) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return f.isFilling
}
