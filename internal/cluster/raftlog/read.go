package raftlog

import (
	"fmt"
	"strings"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/oncelog/oncelog/internal/basics/bufpool"
	"github.com/oncelog/oncelog/internal/vfs"
)

// entryWeight is what an entry counts for besides its data, which limits the number of entries.
const entryWeight = 256

// cached is one of the newest entries. Those in Log.cache follow each other up to the last one.
type cached struct {
	entry *pb.Entry
	share *Share
}

func weight(e *pb.Entry) int { return len(e.Data) + entryWeight }

// EntryError reports an entry that cannot be read. It wraps ErrDamaged.
type EntryError struct {
	ID
	File     string
	Segments []string // to which the entry refers; with some, Repair can repair it
	Err      error    // of the read; nil: bytes are missing or wrong
}

func (e *EntryError) Error() string {
	if e.Err != nil {
		return fmt.Sprintf("%v: entry %d: %v", ErrDamaged, e.Index, e.Err)
	}
	if len(e.Segments) > 0 {
		return fmt.Sprintf("%v: entry %d in %s has lost batches that it keeps in %s", ErrDamaged, e.Index, e.File, strings.Join(e.Segments, " and "))
	}
	return fmt.Sprintf("%v: entry %d in %s has a wrong checksum", ErrDamaged, e.Index, e.File)
}

func (e *EntryError) Unwrap() error { return ErrDamaged }

// Entries returns entries from lo on and before hi: at least one, and no more once they have about
// bytesMax. Their data is valid until the log is changed or evicts them, or while the caller holds
// their ShareOf. Errors: ErrTrimmed, *EntryError, and ErrNoRoom without a descriptor for a segment.
func (l *Log) Entries(lo, hi, bytesMax uint64) ([]*pb.Entry, error) {
	entries, _, err := l.read(lo, hi, bytesMax, false)
	return entries, err
}

// Read is Entries for other goroutines. The data is valid until they release the shares.
func (l *Log) Read(lo, hi, bytesMax uint64) ([]*pb.Entry, Shares, error) {
	return l.read(lo, hi, bytesMax, true)
}

func (l *Log) read(lo, hi, bytesMax uint64, hold bool) (entries []*pb.Entry, shares Shares, err error) {
	l.mu.Lock()
	if hi = min(hi, l.last.Index+1); lo <= l.base.Index || lo >= hi {
		l.mu.Unlock()
		return nil, nil, ErrTrimmed
	}
	firstCached := l.last.Index + 1 - uint64(len(l.cache))
	if lo < firstCached {
		f, last := l.fileOfLocked(lo)
		slots := f.slots[lo-f.prev.Index-1 : min(hi, firstCached, last+1)-f.prev.Index-1]
		l.mu.Unlock()
		return l.readFile(f, lo, slots, bytesMax, hold)
	}
	defer l.mu.Unlock()
	var size uint64
	for _, c := range l.cache[lo-firstCached : hi-firstCached] {
		if size += uint64(weight(c.entry)); size > bytesMax && len(entries) > 0 {
			break
		}
		if entries = append(entries, c.entry); hold && c.share != nil {
			shares = append(shares, c.share.Hold())
		}
	}
	return entries, shares, nil
}

// readFile reads the entries of some slots, of which the first has the index lo, with one call. It reads an outlined
// entry alone.
func (l *Log) readFile(f *file, lo uint64, slots []slot, bytesMax uint64, pooled bool) (entries []*pb.Entry, shares Shares, _ error) {
	n, from := 1, slots[0].pos
	outline := slots[0].outline
	for n < len(slots) && outline == nil && slots[n].outline == nil && uint64(slots[n].end()-from)+uint64(n)*entryWeight <= bytesMax {
		n++
	}
	var b []byte
	if size := int(slots[n-1].end() - from); pooled {
		buffer := bufpool.Get(size)
		b, shares = buffer.B, Shares{NewShare(buffer)}
	} else {
		b = make([]byte, size)
	}
	var err error
	if outline == nil {
		err = readWhole(f, b, from)
	} else {
		err = l.readOutlined(outline, b)
	}
	for i, s := range slots[:n] {
		data := b[s.pos-from : s.end()-from : s.end()-from]
		if err != nil || outline == nil && !matches(s.kind, data, s.sum) {
			break
		}
		entries = append(entries, &pb.Entry{Index: new(lo + uint64(i)), Term: new(s.term), Type: s.kind.Enum(), Data: data})
	}
	if len(entries) > 0 {
		return entries, shares, nil
	}
	shares.Release()
	if vfs.IsOutOfFiles(err) {
		return nil, nil, OrNoRoom(err)
	}
	if err == errWrongData {
		err = nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if lo > l.base.Index && lo <= l.last.Index {
		if now, _ := l.fileOfLocked(lo); now == f {
			return nil, nil, &EntryError{ID: ID{lo, slots[0].term}, File: f.Name(), Segments: l.segmentsOf(outline), Err: err}
		}
	}
	return nil, nil, ErrTrimmed // the file was closed or used again meanwhile
}

// ShareOf returns the share of an entry that Entries has returned or that is in flight, or nil if it
// needs none.
func (l *Log) ShareOf(e *pb.Entry) *Share {
	if c, found := findCached(l.cache, l.last.Index, e); found {
		return c.share
	}
	return l.shareInFlight(e)
}

// findCached looks for an entry in a list of consecutive entries that ends at an index.
func findCached(list []cached, last uint64, e *pb.Entry) (c cached, found bool) {
	if back := last - e.GetIndex(); back < uint64(len(list)) {
		c = list[len(list)-1-int(back)]
	}
	return c, c.entry == e
}

// Evict takes the entries up to an index out of memory, and more until at most cacheBytesMax or only the newest
// entry is left.
func (l *Log) Evict(upTo uint64, cacheBytesMax int) {
	n := 0
	for left := l.cacheBytes; n < len(l.cache); n++ {
		e := l.cache[n].entry
		if e.GetIndex() > upTo && (left <= cacheBytesMax || n == len(l.cache)-1) {
			break
		}
		left -= weight(e)
	}
	if n > 0 {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.evictLocked(n)
	}
}

func (l *Log) evictLocked(n int) {
	l.releaseLocked(l.cache[:n])
	l.cache = l.cache[n:]
}

// truncateCacheLocked removes the entries after an index from memory.
func (l *Log) truncateCacheLocked(last uint64) {
	keep := len(l.cache)
	for keep > 0 && l.cache[keep-1].entry.GetIndex() > last {
		keep--
	}
	l.releaseLocked(l.cache[keep:])
	l.cache = l.cache[:keep]
}

func (l *Log) releaseLocked(list []cached) {
	for _, c := range list {
		l.cacheBytes -= weight(c.entry)
		c.share.Release()
	}
	clear(list)
}
