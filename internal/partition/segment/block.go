package segment

import (
	"hash/crc32"
	"math"
	"sort"
	"sync/atomic"

	"github.com/oncelog/oncelog/index"
)

// block summarizes a run of entries in an index file. A lookup finds its block by the summaries, reads only that, and
// compares it with its checksum. So the cost of a lookup hardly depends on the size of the index, and damage is always
// noticed. A block stays valid while the file grows.
//
// Mappings would need no copy. But a process may have fewer of them than a store has partitions, and nothing would
// notice a transaction index that changes under its mapping. It is safe for concurrent use.
type block struct {
	blockSummary
	loaded atomic.Pointer[loadedBlock]
}

// blockSummary is immutable. Its checksums cover the file from its start, so that two blocks can be joined without
// their entries.
type blockSummary struct {
	from, to       int // bytes of the file
	sumFrom, sumTo uint32

	key int64 // of the first entry: its offset relative to the segment, or its timestamp
	pos int64 // of the first entry of an offset index

	aborts           // of a transaction index, with the greatest last stable offset
	lastMarker int64 // of a transaction index
}

// A block has up to a share of its file, or blockBytesMin if that is more. Two neighbors together exceed that size, so a
// file has at most about twice as many blocks as shares.
const (
	blockBytesMin = 4 << 10
	blockShares   = 32
)

// withEntries returns the blocks of a file to which entries are appended. It does not change the given blocks.
func withEntries(blocks []*block, k Kind, entries []byte) (longer []*block) {
	var last blockSummary
	if len(blocks) > 0 {
		last = blocks[len(blocks)-1].blockSummary
	}
	size := max((last.to+len(entries))/blockShares, blockBytesMin)
	size -= size % entrySizes[k]
	add := func(b *block) {
		n := len(longer)
		if n > 0 && b.to-longer[n-1].from <= size {
			longer[n-1] = &block{blockSummary: longer[n-1].joined(b.blockSummary)}
		} else {
			longer = append(longer, b)
		}
	}
	for _, b := range blocks {
		add(b)
	}
	for len(entries) > 0 {
		n := min(size, len(entries))
		last = last.next(k, entries[:n])
		add(&block{blockSummary: last})
		entries = entries[n:]
	}
	return longer
}

// next returns the summary of valid entries that follow those of b.
func (b blockSummary) next(k Kind, entries []byte) blockSummary {
	next := blockSummary{from: b.to, to: b.to + len(entries), sumFrom: b.sumTo, aborts: noAborts}
	next.sumTo = crc32.Update(b.sumTo, crc32.IEEETable, entries)
	first := entries[:entrySizes[k]]
	switch k {
	case KindOffsetIndex:
		e, _ := index.LoadOffset(0, first, math.MaxInt64, math.MaxInt64).Last()
		next.key, next.pos = e.Offset, e.Pos
	case KindTimeIndex:
		e, _ := index.LoadTime(0, first, math.MaxInt64).Last()
		next.key = e.Timestamp
	default:
		txns := index.LoadTxn(0, entries, math.MaxInt64)
		next.firstMin = txns.MinFirst()
		for i := range txns.Len() {
			t := txns.At(i)
			next.lastMarker = t.Last
			next.lastStable = max(next.lastStable, t.LastStable)
		}
	}
	return next
}

// joined returns the summary of b together with the block that follows it.
func (b blockSummary) joined(next blockSummary) blockSummary {
	b.to, b.sumTo = next.to, next.sumTo
	b.firstMin = min(b.firstMin, next.firstMin)
	b.lastStable = max(b.lastStable, next.lastStable)
	b.lastMarker = next.lastMarker
	return b
}

// blockAt returns the index of the last block whose key is not above a key, or -1.
func blockAt(blocks []*block, key int64) int {
	return sort.Search(len(blocks), func(i int) bool { return blocks[i].key > key }) - 1
}

// indexes has entries on the heap. Those of the other kinds are nil.
type indexes struct {
	offsets *index.Offset
	times   *index.Time
	txns    *index.Txn
}

// view sets the index of a kind to the entries in content.
func (x *indexes) view(k Kind, base int64, content []byte) (err error) {
	switch k {
	case KindOffsetIndex:
		x.offsets, err = index.ViewOffset(base, content)
	case KindTimeIndex:
		x.times, err = index.ViewTime(base, content)
	default:
		x.txns, err = index.ViewTxn(base, content)
	}
	return err
}

// errChanged returns the error for an index file that does not match its checksum.
func errChanged(k Kind) error {
	return &index.FormatError{Kind: extensions[k], Reason: "it has changed since it was written"}
}

// load returns the entries of a block of a segment's index. It takes no lock if they are loaded.
func (b *block) load(s *Segment, k Kind) (*indexes, error) {
	if l := b.loaded.Load(); l != nil {
		if !l.used.Load() {
			l.used.Store(true)
		}
		return &l.indexes, nil
	}
	f, err := s.env.FS.Open(s.Path(k))
	if err != nil {
		return nil, err
	}
	defer f.Close() // It is only read.
	content := make([]byte, b.to-b.from)
	if n, err := f.ReadAt(content, int64(b.from)); n < len(content) {
		return nil, err
	}
	if crc32.Update(b.sumFrom, crc32.IEEETable, content) != b.sumTo {
		return nil, errChanged(k)
	}
	l := &loadedBlock{block: b, files: s.env.Files}
	if err := l.view(k, s.Base, content); err != nil {
		return nil, err
	}
	l.used.Store(true)
	if b.loaded.CompareAndSwap(nil, l) && l.files != nil {
		l.files.addBlock(l)
	}
	return &l.indexes, nil
}

// loadedBlock has the entries of a block until Files evicts it.
type loadedBlock struct {
	indexes
	block *block
	files *Files
	used  atomic.Bool // used since the last check of Files
}

func (l *loadedBlock) bytes() int64 { return int64(l.block.to - l.block.from) }

// recent implements evictable.
func (l *loadedBlock) recent() bool { return l.used.Swap(false) }

// evict implements evictable.
func (l *loadedBlock) evict() bool {
	if l.block.loaded.CompareAndSwap(l, nil) {
		l.files.blockBytes.Add(-l.bytes())
	}
	return true
}
