package segment

import (
	"errors"
	"hash/crc32"
	"math"
	"sync"
	"sync/atomic"

	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/vfs"
)

// filed stands for the oldest entries of an unsealed segment, which only its index files have. A Handle has one for the
// offset and time index, and one for the transaction index. It is nil while memory has all entries.
//
// The first lookup of such an entry loads them as those of a sealed segment are loaded, and Files unloads them when
// they are no longer used. They take no descriptor. The checksums come from the entries in memory, so a damaged file is
// always noticed, and its entries are then rebuilt from the log. It is safe for concurrent use.
type filed struct {
	filedEntries
	segment *Segment

	loaded atomic.Pointer[Handle] // has only indexes
	used   atomic.Bool            // used since the last check of Files
	ended  atomic.Bool            // The segment has replaced it, so it stays loaded only during a use.
	loadMu sync.Mutex             // held while the entries are loaded
}

// filedEntries describes the entries of a filed. It is immutable.
type filedEntries struct {
	count [KindSnapshot]int
	sum   [KindSnapshot]uint32

	next       index.OffsetEntry // the first entry of the offset index that memory has
	lastMarker int64             // of the aborted transactions
	abortedMin int64             // their smallest first offset
}

var entrySizes = [KindSnapshot]int{KindOffsetIndex: index.OffsetEntrySize, KindTimeIndex: index.TimeEntrySize, KindTxnIndex: index.TxnEntrySize}

// add adds the first n entries of an index.
func (e *filedEntries) add(k Kind, entries []byte, n int) {
	e.count[k] += n
	e.sum[k] = crc32.Update(e.sum[k], crc32.IEEETable, entries[:n*entrySizes[k]])
}

// cut splits the content of an index file after the entries. It reports whether it begins with them.
func (e *filedEntries) cut(k Kind, content []byte) (entries, rest []byte, ok bool) {
	size := e.count[k] * entrySizes[k]
	if len(content) < size || crc32.ChecksumIEEE(content[:size]) != e.sum[k] {
		return nil, nil, false
	}
	return content[:size], content[size:], true
}

var noFiledEntries = filedEntries{abortedMin: math.MaxInt64}

// entries returns the description of f, which may be nil.
func (f *filed) entries() *filedEntries {
	if f == nil {
		return &noFiledEntries
	}
	return &f.filedEntries
}

// copyFor returns the same entries for a segment that continues this one. f may be nil.
func (f *filed) copyFor(s *Segment) *filed {
	if f == nil {
		return nil
	}
	return &filed{filedEntries: f.filedEntries, segment: s}
}

// acquire returns a handle with the entries. It takes a lock only if they are not loaded. log is the segment's file.
func (f *filed) acquire(log vfs.File) (*Handle, error) {
	if !f.used.Load() {
		f.used.Store(true)
	}
	if h := f.loaded.Load(); h != nil && tryRef(&h.refs) {
		return h, nil
	}
	h, rebuilt, err := f.load(log)
	if err != nil {
		return nil, err
	}
	s := f.segment
	if s.env.Files != nil {
		s.env.Files.filed.add(f)
	}
	if f.ended.Load() {
		f.end()
	} else if rebuilt != nil && s.Unreplaced() == nil { // Another process may remove a segment with its files.
		s.wrong.Store(true)
		s.report(rebuilt)
	}
	return h, nil
}

func (f *filed) load(log vfs.File) (h *Handle, rebuilt []unusable, err error) {
	f.loadMu.Lock()
	defer f.loadMu.Unlock()
	if h := f.loaded.Load(); h != nil && tryRef(&h.refs) {
		return h, nil, nil
	}
	h = &Handle{}
	kind, read, rebuild := KindOffsetIndex, f.mapOffsets, f.rebuildOffsets
	if f.count[KindTxnIndex] > 0 {
		kind, read, rebuild = KindTxnIndex, f.readTxns, f.rebuildTxns
	}
	err = read(h)
	if err != nil && !vfs.IsShortage(err) {
		rebuilt = []unusable{{f.segment.Path(kind), err}}
		_ = h.close() // The files were only read.
		h = &Handle{}
		err = rebuild(h, log)
	}
	if err != nil {
		return nil, nil, errors.Join(err, h.close())
	}
	h.refs.Store(2)
	f.loaded.Store(h)
	return h, rebuilt, nil
}

// read returns the entries from their file. If mapTo is set, they may be in a mapping that it owns.
func (f *filed) read(k Kind, mapTo *Handle) (content []byte, err error) {
	s := f.segment
	if mapTo != nil {
		content, err = s.mapFile(mapTo, k)
	}
	if mapTo == nil || err != nil { // A file system may refuse to map a file that has grown under another mapping.
		content, err = vfs.ReadFile(s.env.FS, s.Path(k), max(s.Size(), txnIndexMax))
	}
	if err != nil {
		return nil, err
	}
	entries, _, ok := f.cut(k, content)
	if !ok {
		return nil, &index.FormatError{Kind: extensions[k], Reason: "it has changed since it was written"}
	}
	return entries, nil
}

func (f *filed) mapOffsets(h *Handle) (err error) {
	defer vfs.CatchFault(vfs.ExpectFault(), &err)
	offsets, err := f.read(KindOffsetIndex, h)
	if err != nil {
		return err
	}
	times, err := f.read(KindTimeIndex, h)
	if err != nil {
		return err
	}
	if h.Offsets, err = index.ViewOffset(f.segment.Base, offsets); err != nil {
		return err
	}
	h.Times, err = index.ViewTime(f.segment.Base, times)
	return err
}

func (f *filed) rebuildOffsets(h *Handle, log vfs.File) (err error) {
	s := f.segment
	h.Offsets, h.Times, err = Rebuild(log, s.Base, min(f.next.Pos, s.Size()), s.env.interval())
	return err
}

// readTxns does not map the file, because no later check would notice a change of it.
func (f *filed) readTxns(h *Handle) error {
	entries, err := f.read(KindTxnIndex, nil)
	if err != nil {
		return err
	}
	h.Txns, err = index.ViewTxn(f.segment.Base, entries)
	return err
}

func (f *filed) rebuildTxns(h *Handle, _ vfs.File) error {
	txns, _, err := f.segment.env.UnsealedTxns(f.segment)
	if err != nil {
		return err
	}
	h.Txns = txns.Truncated(f.lastMarker + 1)
	return nil
}

// recent implements evictable.
func (f *filed) recent() bool { return f.used.Swap(false) }

// evict implements evictable. The next use compares the files with the checksums again.
func (f *filed) evict() bool {
	if h := f.loaded.Swap(nil); h != nil {
		_ = h.Release() // The files were only read.
	}
	return true
}

// end unloads the entries for good. f may be nil.
func (f *filed) end() {
	if f == nil {
		return
	}
	f.ended.Store(true)
	if files := f.segment.env.Files; files != nil {
		files.filed.forget(f)
	}
	f.evict()
}
