package segment

import (
	"hash/crc32"
	"math"
	"sync"
	"sync/atomic"

	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/vfs"
)

// filed stands for the oldest entries of an unsealed segment, which only its index files have. A Handle has one for the
// offset and time index, and one for the transaction index. It is nil while memory has all entries. A sealed segment
// that was opened again has one for its whole transaction index.
//
// A lookup loads only the block that it needs, which takes neither a descriptor nor a mapping. The checksums come from
// the entries in memory, so damage is noticed before an entry is used. The entries are then rebuilt from the log. It
// is safe for concurrent use.
type filed struct {
	filedEntries
	segment  *Segment
	isSealed bool

	rebuilt atomic.Pointer[indexes] // all entries, if a file is damaged
	used    atomic.Bool             // rebuilt was used since the last check of Files
	ended   atomic.Bool             // The segment has replaced it, so it keeps no rebuilt entries.
	loadMu  sync.Mutex              // held while all entries are loaded
}

// filedEntries describes the entries of a filed. It is immutable.
type filedEntries struct {
	count  [KindSnapshot]int
	sum    [KindSnapshot]uint32
	blocks [KindSnapshot][]*block

	next       index.OffsetEntry // the first entry of the offset index that memory has
	lastMarker int64             // of the aborted transactions
	abortedMin int64             // their smallest first offset
}

var entrySizes = [KindSnapshot]int{KindOffsetIndex: index.OffsetEntrySize, KindTimeIndex: index.TimeEntrySize, KindTxnIndex: index.TxnEntrySize}

// add adds the first n entries of an index.
func (e *filedEntries) add(k Kind, entries []byte, n int) {
	entries = entries[:n*entrySizes[k]]
	e.count[k] += n
	e.sum[k] = crc32.Update(e.sum[k], crc32.IEEETable, entries)
	e.blocks[k] = withEntries(e.blocks[k], k, entries)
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

// load returns the entries of a block, or all entries if the file is damaged. log is the segment's file.
func (f *filed) load(k Kind, b *block, log vfs.File) (_ *indexes, isAll bool, err error) {
	if f.rebuilt.Load() == nil {
		x, err := b.load(f.segment, k)
		if err == nil || vfs.IsShortage(err) {
			return x, false, err
		}
	}
	x, err := f.loadAll(log)
	return x, true, err
}

// loadAll returns all entries. It keeps them only if it has to rebuild them.
func (f *filed) loadAll(log vfs.File) (*indexes, error) {
	s := f.segment
	if f.isSealed {
		txns, err := s.checkedTxns()
		return &indexes{txns: txns}, err
	}
	f.used.Store(true)
	x, damage, err := f.readOrRebuild(log)
	if err != nil || damage == nil {
		return x, err
	}
	if s.env.Files != nil {
		s.env.Files.filed.add(f)
	}
	if f.ended.Load() {
		f.end()
	} else if s.Unreplaced() == nil { // Another process may remove a segment with its files.
		s.wrong.Store(true)
		s.report(damage)
	}
	return x, nil
}

func (f *filed) readOrRebuild(log vfs.File) (x *indexes, damage []unusable, err error) {
	f.loadMu.Lock()
	defer f.loadMu.Unlock()
	if x := f.rebuilt.Load(); x != nil {
		return x, nil, nil
	}
	kinds, rebuild := []Kind{KindOffsetIndex, KindTimeIndex}, f.rebuildOffsets
	if f.count[KindTxnIndex] > 0 {
		kinds, rebuild = []Kind{KindTxnIndex}, f.rebuildTxns
	}
	x, cause := f.read(kinds)
	if cause == nil || vfs.IsShortage(cause) {
		return x, nil, cause
	}
	x, err = rebuild(log)
	if err != nil {
		return nil, nil, err
	}
	f.rebuilt.Store(x)
	return x, []unusable{{f.segment.Path(kinds[0]), cause}}, nil
}

// read returns all entries from their files.
func (f *filed) read(kinds []Kind) (*indexes, error) {
	s, x := f.segment, &indexes{}
	for _, k := range kinds {
		content, err := vfs.ReadFile(s.env.FS, s.Path(k), max(s.Size(), txnIndexMax))
		if err != nil {
			return nil, err
		}
		entries, _, ok := f.cut(k, content)
		if !ok {
			return nil, errChanged(k)
		}
		if err := x.view(k, s.Base, entries); err != nil {
			return nil, err
		}
	}
	return x, nil
}

func (f *filed) rebuildOffsets(log vfs.File) (*indexes, error) {
	s := f.segment
	offsets, times, err := Rebuild(log, s.Base, min(f.next.Pos, s.Size()), s.env.interval())
	return &indexes{offsets: offsets, times: times}, err
}

func (f *filed) rebuildTxns(vfs.File) (*indexes, error) {
	txns, _, err := f.segment.env.UnsealedTxns(f.segment)
	if err != nil {
		return nil, err
	}
	return &indexes{txns: txns.Truncated(f.lastMarker + 1)}, nil
}

// recent implements evictable.
func (f *filed) recent() bool { return f.used.Swap(false) }

// evict implements evictable. The next use compares the files with the checksums again.
func (f *filed) evict() bool {
	f.rebuilt.Store(nil)
	return true
}

// end frees the rebuilt entries for good. f may be nil.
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
