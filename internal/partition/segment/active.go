package segment

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/vfs"
)

// active is the state of a segment that is being written. The append lock of the log
// guards it, except for the file, which the flusher syncs. Segment.timesMu guards which
// indexes it has, because checkpoints replace them.
type active struct {
	writable *writableFile // the file without its write buffer
	file     vfs.File      // the write buffer, if the log has one, otherwise the .log file
	indexer  *Indexer
	txns     *index.Txn
	written  [KindSnapshot]int // entries of each index that its file holds, -1: perhaps others; one checkpoint at a time
	// pairedFrom is the byte from which on the time index has the greatest timestamp up to each entry of the offset
	// index. Earlier entries come from files, which a power loss can have left from two builds with different intervals.
	pairedFrom int64
}

// unwritten is the initial state of the index files of an opened segment, and fresh that
// of a new one, which has none.
var (
	unwritten = [KindSnapshot]int{KindOffsetIndex: -1, KindTimeIndex: -1, KindTxnIndex: -1}
	fresh     = [KindSnapshot]int{KindOffsetIndex: -1, KindTimeIndex: -1}
)

// ErrNoSpace: the device has no space for the next piece of a segment. Nothing was
// written, and appends succeed again when there is space.
var ErrNoSpace = vfs.ErrNoSpace

// Create creates a new, empty active segment at base, with space for room bytes. If
// prepared is set, it uses the file PreparedName with the space that this has. The caller
// must sync the directory before records in the segment count as durable. After
// ErrNoSpace there is no file.
func Create(env *Environment, base, limit int64, interval int, prepared bool, room int64) (*Segment, error) {
	s := newSegment(env, base, Paths{})
	path := s.Path(KindLog)
	if prepared {
		if err := env.FS.Rename(filepath.Join(env.Dir, PreparedName), path); err != nil {
			return nil, fmt.Errorf("create segment %d: %w", base, vfs.NoSpace(err))
		}
	}
	flags := os.O_RDWR | os.O_CREATE
	if !prepared {
		flags |= os.O_TRUNC
	}
	f, err := env.FS.OpenFile(path, flags, 0o644)
	if err != nil && prepared { // the file is there
		if vfs.IsOutOfFiles(err) {
			undone := env.FS.Rename(path, filepath.Join(env.Dir, PreparedName))
			if undone == nil {
				return nil, fmt.Errorf("create segment %d: %w", base, err)
			}
			err = errors.Join(err, undone)
		}
		return nil, leftBehind(base, err)
	}
	if err != nil {
		return nil, fmt.Errorf("create segment %d: %w", base, vfs.NoSpace(err))
	}
	var allocated int64
	if prepared {
		if allocated, err = f.Size(); err != nil {
			return nil, leftBehind(base, errors.Join(err, f.Close()))
		}
	}
	x := NewIndexer(base, index.NewOffset(base), index.NewTime(base), int64(interval))
	w := newWritable(s, f, true)
	a := &active{file: w, indexer: x, txns: index.NewTxn(base), written: fresh}
	s.addBuffer(a)
	s.activate(a, w, allocated, limit)
	if prepared || room == 0 {
		return s, nil
	}
	if err := s.Extend(room); err != nil {
		closed, removed := s.Retire(), env.FS.Remove(path)
		if closed != nil || removed != nil {
			return nil, leftBehind(base, fmt.Errorf("%v, then %w", err, errors.Join(closed, removed)))
		}
		return nil, err
	}
	return s, nil
}

// leftBehind returns the error of a Create whose file may still exist. That is no shortage, whatever its cause.
func leftBehind(base int64, cause error) error {
	if vfs.IsShortage(cause) {
		return fmt.Errorf("create segment %d: %v", base, cause)
	}
	return fmt.Errorf("create segment %d: %w", base, cause)
}

// Prepare creates the file for a later Create, with size allocated bytes, and makes its
// name durable.
func Prepare(env *Environment, size int64) error {
	path := filepath.Join(env.Dir, PreparedName)
	f, err := env.FS.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return vfs.NoSpace(err)
	}
	if err := allocate(f, size); err != nil {
		return errors.Join(err, f.Close(), env.FS.Remove(path))
	}
	if err := f.Close(); err != nil {
		return err
	}
	return env.FS.SyncDir(env.Dir)
}

// RemovePrepared removes a prepared file, if there is one.
func RemovePrepared(env *Environment) error {
	err := env.FS.Remove(filepath.Join(env.Dir, PreparedName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// Continue opens the last segment of a log for appends. x has its indexes up to size.
// Without write, for read-only logs, it only serves readers.
func Continue(env *Environment, f SegmentFiles, x *Indexer, txns *index.Txn, size, limit int64, write bool) (*Segment, error) {
	s := newSegment(env, f.Base, f.Paths)
	opened, err := s.openLog(write)
	if err != nil {
		return nil, fmt.Errorf("open segment %d: %w", f.Base, err)
	}
	s.resume(newWritable(s, opened, write), x, txns, size, min(size, f.Size), limit)
	return s, nil
}

// ContinueLater does the same as Continue, but leaves opening the file to its first use.
func ContinueLater(env *Environment, f SegmentFiles, x *Indexer, txns *index.Txn, size, limit int64, write bool) (*Segment, error) {
	if env.Files == nil { // only with a limit are files opened on demand
		return Continue(env, f, x, txns, size, limit, write)
	}
	s := newSegment(env, f.Base, f.Paths)
	s.resume(&writableFile{segment: s, write: write}, x, txns, size, min(size, f.Size), limit)
	return s, nil
}

// ForAppends returns a segment for appends that takes over the indexes of one that only serves readers. With later
// it leaves opening the file to its first use.
func (s *Segment) ForAppends(f SegmentFiles, limit int64, later bool) (*Segment, error) {
	h := s.handle.Load()
	if h == nil {
		return nil, ErrGone
	}
	open := Continue
	if later {
		open = ContinueLater
	}
	n, err := open(s.env, f, s.active.indexer, h.Txns, f.Size, limit, true)
	if err != nil {
		return nil, err
	}
	n.inherit(h.filedOffsets, h.filedTxns)
	if !s.wrong.Load() {
		n.active.written = s.active.written
	}
	return n, nil
}

func (s *Segment) resume(w *writableFile, x *Indexer, txns *index.Txn, size, allocated, limit int64) {
	s.size.Store(size)
	s.resumed.Store(size)
	a := &active{file: w, indexer: x, txns: txns, written: unwritten, pairedFrom: size}
	if w.write {
		s.addBuffer(a)
	}
	s.activate(a, w, allocated, limit)
}

// addBuffer adds the write buffer to an active segment, if the log has one.
func (s *Segment) addBuffer(a *active) {
	if e := s.env; e.Buffered {
		b := wal.NewBuffer(a.file, wal.Identity{Topic: e.Topic, Partition: e.Partition, Segment: s.Base})
		a.file = b
		s.buffer.Store(b)
	}
}

func (s *Segment) activate(a *active, w *writableFile, allocated, limit int64) {
	a.writable = w
	s.active, s.growth.limit = a, limit
	s.growth.begin(s.size.Load(), allocated)
	h := &Handle{Offsets: a.indexer.Offsets, Times: a.indexer.TimeIndex, Txns: a.txns}
	h.borrow(&Handle{File: a.file, writable: w})
	s.handle.Store(h)
}

func allocate(f vfs.File, size int64) error {
	return vfs.NoSpace(f.Allocate(size))
}

// Write writes complete batches to the file after the published bytes, without publishing
// them. Only the writer may call it, and there must be room. On a copy-on-write file
// system it can return ErrNoSpace, and readers see nothing of the write then.
func (s *Segment) Write(vecs [][]byte) error {
	s.buffer.Load().Skip()
	_, err := s.active.file.WriteVAt(vecs, s.size.Load())
	return vfs.NoSpace(err)
}

// Buffer returns the write buffer, or nil if the file has everything.
func (s *Segment) Buffer() *wal.Buffer { return s.buffer.Load() }

// WriteBack writes the write buffer to the file; see wal.Buffer. On a full disk it returns
// ErrNoSpace.
func (s *Segment) WriteBack(below int64) error {
	_, err := s.buffer.Load().WriteBack(below)
	return vfs.NoSpace(err)
}

// StartSync starts to move what was written back below a position to the device; see
// vfs.StartSync.
func (s *Segment) StartSync(below int64) error {
	b, from := s.buffer.Load(), s.synced.Load()
	if b == nil || from >= below {
		return nil
	}
	return vfs.NoSpace(b.StartSync(from, below-from))
}

// Cut ends the segment at byte pos, before the file is truncated there, and removes what
// the write buffer has from there on. Only the writer may call it.
func (s *Segment) Cut(pos int64) {
	s.size.Store(min(s.size.Load(), pos)) // first: readers do not go past it
	b := s.buffer.Load()
	b.Cut(pos)
	b.Drop()
}

// KeepOpen calls do while Files cannot close the descriptor, so that a sync after a write cannot lack one.
func (s *Segment) KeepOpen(do func() error) error {
	d, err := s.active.writable.acquire()
	if err != nil {
		return err
	}
	err = do()
	_ = d.release() // That closes the file only if the segment was closed, and do has synced what it needs.
	return err
}

// WithFile calls do with the file of an unsealed segment, without its write buffer. The descriptor stays open
// meanwhile, so that a sync after a write cannot lack one. Any goroutine may call it. It returns ErrGone if the segment
// is sealed or retired.
func (s *Segment) WithFile(do func(vfs.File) error) error {
	if !s.Unsealed() {
		return ErrGone
	}
	h, err := s.Acquire()
	if err != nil {
		return err
	}
	defer h.Release() // That closes the file only if the segment was closed, and do has synced what it needs.
	if h.writable == nil {
		return ErrGone
	}
	d, err := h.writable.acquire()
	if err != nil {
		return err
	}
	defer d.release()
	return do(h.writable)
}

// Datasync syncs the file without the write buffer.
func (s *Segment) Datasync() error { return s.active.file.Datasync() }

// Entry has the properties of a written batch that the indexes need.
type Entry struct {
	LastOffset   int64
	MaxTimestamp int64 // see TimeForIndex
	Size         int
}

// Index adds the written batch after the published ones to the offset and time index.
// Only the writer may call it.
func (s *Segment) Index(e Entry) error {
	x, pos := s.active.indexer, s.size.Load()
	if !x.changesTimes(e.MaxTimestamp, pos) {
		x.count(e.Size)
		return nil
	}
	s.timesMu.Lock()
	err := x.Add(e.LastOffset, e.MaxTimestamp, pos, e.Size)
	s.timesMu.Unlock()
	return err
}

// IndexAborted adds an aborted transaction whose marker is in this segment.
func (s *Segment) IndexAborted(t index.AbortedTxn) error {
	s.timesMu.Lock()
	defer s.timesMu.Unlock()
	return s.active.txns.Append(t)
}

// LastAborted returns the last transaction that IndexAborted has added. Only the writer may call it.
func (s *Segment) LastAborted() (index.AbortedTxn, bool) {
	s.timesMu.Lock()
	defer s.timesMu.Unlock()
	return s.active.txns.Last()
}

// Publish makes n more written and indexed bytes visible to readers. Only the writer may call it.
func (s *Segment) Publish(n int64) { s.size.Add(n) }

// IndexesFull reports whether an index has as many entries as Kafka allows for a file of
// indexBytes. The time index reserves one entry for its end.
func (s *Segment) IndexesFull(indexBytes int) bool {
	h := s.handle.Load()
	if h == nil {
		return false
	}
	dropped := &h.filedOffsets.entries().count
	offsets := dropped[KindOffsetIndex] + h.Offsets.Len()
	times := dropped[KindTimeIndex] + h.Times.Len()
	return (offsets+1)*index.OffsetEntrySize > indexBytes || (times+2)*index.TimeEntrySize > indexBytes
}

// FirstTimestamp returns the maximum timestamp of the first batch, as in Times. Only the
// writer may call it.
func (s *Segment) FirstTimestamp() int64 { return s.active.indexer.Times.First }

// Times returns the greatest and the first timestamp of the segment.
func (s *Segment) Times() (Times, error) {
	s.timesMu.Lock()
	defer s.timesMu.Unlock()
	if s.times != nil {
		return *s.times, nil
	}
	if a := s.active; a != nil {
		return a.indexer.Times, nil
	}
	if last, ok := s.glanceAtTimes(); ok {
		s.times = &Times{Max: last, First: -1}
		return *s.times, nil
	}
	t, err := s.lastTime(true)
	if _, wrong := errors.AsType[*index.FormatError](err); wrong || errors.Is(err, vfs.ErrFault) {
		s.RebuildIndexes(err)
		t, err = s.lastTime(false)
	}
	if err != nil {
		return Times{}, err
	}
	s.times = &t
	return t, nil
}

// lastTime returns the timestamps from the time index of a sealed segment. With check it compares
// them with the log, because the mapped file may have changed since it was opened.
func (s *Segment) lastTime(check bool) (t Times, err error) {
	h, err := s.Acquire()
	if err != nil {
		return Times{}, err
	}
	defer h.Release()
	defer vfs.CatchFault(vfs.ExpectFault(), &err)
	t = Times{Max: index.TimeEntry{Timestamp: -1, Offset: s.Base}, First: -1}
	if last, ok := h.Times.Last(); ok {
		t.Max = last
	}
	if check {
		end, _ := h.Offsets.Last()
		err := errors.Join(CheckTimes(h.File, s.Size(), h.Offsets, h.Times), checkLastTimes(h.File, s.Size(), end.Pos, t.Max.Timestamp))
		if wrong, ok := errors.AsType[*index.FormatError](err); ok { // a log that cannot be read is no evidence against the index
			return t, wrong
		}
	}
	return t, nil
}
