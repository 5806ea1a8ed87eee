package vfs

import "syscall"

// A Mem models a failed write-back as Linux handles it on ext4:
//
//   - Its pages become clean, and reads still return them.
//   - Each file that is open then gets the error once, from its next sync. A file that is opened later gets
//     it only if no other one has.
//   - A lost page whose block was never written becomes stale: whatever is written to it through the cache
//     never reaches the disk, although syncs succeed. That ends when the page is evicted, cut off or
//     written directly.

// writeErrors has the failed write-backs of a file.
type writeErrors struct {
	count  int
	last   error
	unseen bool // no sync has reported the last one
}

// errorCursor is the number of failed write-backs that an open file or a mapping will not report.
type errorCursor int

// open returns the cursor of a file that is opened now.
func (w *writeErrors) open() errorCursor {
	if w.unseen {
		return errorCursor(w.count - 1)
	}
	return errorCursor(w.count)
}

// take returns the error that a sync reports.
func (w *writeErrors) take(c *errorCursor) error {
	if int(*c) == w.count {
		return nil
	}
	*c, w.unseen = errorCursor(w.count), false
	return w.last
}

// loseWriteBack implements Loser.LoseWriteBack.
func (m *Mem) loseWriteBack(c *content, o CrashOptions, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	c.failSync(newLottery(o))
	c.errors = writeErrors{count: c.errors.count + 1, last: err, unseen: true}
}

// LoseWriteBack implements Loser.
func (f *memFile) LoseWriteBack(o CrashOptions, err error) { f.mem.loseWriteBack(f.content, o, err) }

// LoseSync implements Loser.
func (f *memFile) LoseSync(o CrashOptions) {
	f.LoseWriteBack(o, syscall.EIO)
	f.mem.mu.Lock()
	defer f.mem.mu.Unlock()
	_ = f.content.errors.take(&f.seen) // the caller returns an error of its own
}

// LoseWriteBack implements Loser, for the whole file.
func (m *memMapping) LoseWriteBack(o CrashOptions, err error) {
	if m.content != nil {
		m.mem.loseWriteBack(m.content, o, err)
	}
}

// LoseSync implements Loser, for the whole file.
func (m *memMapping) LoseSync(o CrashOptions) {
	if m.content == nil {
		return
	}
	m.LoseWriteBack(o, syscall.EIO)
	m.mem.mu.Lock()
	defer m.mem.mu.Unlock()
	_ = m.content.errors.take(&m.seen) // the caller returns an error of its own
}

// blockState implements pageCache. It stores nothing, and counts a page as written if a write-back would store it.
func (f *memFile) blockState(pos, n int64) blockState {
	f.mem.mu.RLock()
	defer f.mem.mu.RUnlock()
	c := f.content
	for i := int(pos / pageSize); i < pages(min(pos+n, c.size)); i++ {
		if i >= len(c.cells) {
			return blocksUnwritten
		}
		if e := &c.cells[i]; e.disk == nil && (e.stale || !c.isDirty(i)) {
			return blocksUnwritten
		}
	}
	return blocksWritten
}

// takeOldError implements pageCache.
func (f *memFile) takeOldError() {
	f.mem.mu.Lock()
	defer f.mem.mu.Unlock()
	_ = f.content.errors.take(&f.seen)
}

// OnEvict sets a function that gets the name of a file whenever an eviction drops bytes that the disk lacks. It must not
// use the Mem. Clones do not inherit it.
func (m *Mem) OnEvict(f func(name string)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.onEvict = f
}

// evict implements pageCache. While the file has a window, all its pages count as mapped.
func (f *memFile) evict(pos, n int64) (err error) {
	f.mem.mu.Lock()
	defer f.mem.mu.Unlock()
	c := f.content
	for _, of := range f.mem.windows {
		if of == c {
			return errPagesStay
		}
	}
	for i := int(pos / pageSize); i < min(pages(min(pos+n, c.size)), len(c.cells)); i++ {
		e := &c.cells[i]
		if i < c.pinned || e.dirty {
			err = errPagesStay
			continue
		}
		stored := cutPage(e.disk, cutAt(c.size, i))
		if f.mem.onEvict != nil && !equalShared(e.cache, stored) {
			f.mem.onEvict(f.name)
		}
		e.cache, e.owned, e.stale = stored, false, false
	}
	return err
}
