package raftlog

import (
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/oncelog/oncelog/internal/basics/crc32c"
	"github.com/oncelog/oncelog/internal/basics/invariant"
)

var padding [blockBytes]byte

// write is the content of one write to the newest file.
type write struct {
	pos, end int64
	records  []byte
	vectors  [][]byte // whole blocks, so that no page is read first
	slots    []slot
	entries  []cached // empty for a mark
	last     ID
	progress Progress
}

// sizeOf returns the bytes that a write of entries takes in its file.
func sizeOf(entries []*pb.Entry) int64 {
	size := int64(len(entries)) * recordBytes
	for _, e := range entries {
		size += int64(len(e.Data))
	}
	return roundUp(size)
}

// encode fills an empty write with entries for a position of a file, and holds their shares. Unless outlines is nil,
// they take the place of the data.
func (w *write) encode(f *file, pos int64, entries []*pb.Entry, outlines [][]byte, shares map[*pb.Entry]*Share, p Progress) {
	w.pos, w.progress, w.records = pos, p, slices.Grow(w.records[:0], len(entries)*recordBytes)
	behind, chain := uint16((pos-f.end)/blockBytes), f.salt
	for i, e := range entries {
		w.last = ID{e.GetIndex(), e.GetTerm()}
		r := record{kind: e.GetType(), behind: behind, id: w.last, progress: p}
		content := e.Data
		if outlines == nil {
			r.sum = sumOf(r.kind, content)
		} else {
			content = outlines[i]
			r.flags, r.sum = flagOutline, crc32c.Sum(content)
		}
		r.size = uint32(len(content))
		if i == 0 {
			r.flags |= flagFirst
		}
		if i == len(entries)-1 {
			r.flags |= flagLast
		}
		b := w.records[i*recordBytes : (i+1)*recordBytes]
		chain = r.put(b, chain)
		w.vectors = append(w.vectors, b, content)
		w.slots = append(w.slots, r.slot(pos))
		w.entries = append(w.entries, cached{e, shares[e].Hold()})
		pos = w.slots[i].end()
	}
	w.end = roundUp(pos)
	w.vectors = append(w.vectors, padding[:w.end-pos])
}

// encodeMark fills an empty write with a mark for the end of a file.
func (w *write) encodeMark(f *file, last ID, p Progress) {
	w.pos, w.end, w.last, w.progress = f.end, f.end+blockBytes, last, p
	w.records = slices.Grow(w.records[:0], recordBytes)[:recordBytes]
	record{flags: flagFirst | flagLast | flagMark, id: last, progress: p}.put(w.records, f.salt)
	w.vectors = append(w.vectors, w.records, padding[recordBytes:])
}

// release releases the shares of a write whose entries are not added to the log.
func (w *write) release() {
	for _, c := range w.entries {
		c.share.Release()
	}
}

// reset empties the write, and keeps its memory.
func (w *write) reset() {
	clear(w.vectors)
	clear(w.entries)
	w.vectors, w.slots, w.entries = w.vectors[:0], w.slots[:0], w.entries[:0]
}

// Append makes entries durable, and replaces those from the first one's index on. The log becomes
// a user of the share of each entry that has one. After ErrNoRoom those may be gone, but none is added.
func (l *Log) Append(entries []*pb.Entry, shares map[*pb.Entry]*Share, p Progress) error {
	prev := ID{Index: entries[0].GetIndex() - 1}
	var known bool
	prev.Term, known = l.Term(prev.Index)
	invariant.Check(known, "entry %d does not follow the log, which has %d to %d",
		prev.Index+1, l.base.Index+1, l.last.Index)
	f, err := l.room(prev, sizeOf(entries))
	if err != nil {
		return err
	}
	l.inline.encode(f, f.end, entries, nil, shares, p)
	return l.flushInline(f)
}

// slot returns the slot of a record at a position.
func (r record) slot(pos int64) slot {
	return slot{term: r.id.Term, pos: pos + recordBytes, size: r.size, sum: r.sum, kind: r.kind}
}

// Mark stores the progress, and proves that the last entries were written whole: if they rot, Load
// reports damage. It does nothing if both are done.
func (l *Log) Mark(p Progress) error {
	if l.marked && p == l.progress && !l.files[len(l.files)-1].abandoned {
		return nil
	}
	return l.markWithRoom(p, 0)
}

// markWithRoom writes a mark into a file that has room for so many bytes after it.
func (l *Log) markWithRoom(p Progress, room int64) error {
	f, err := l.room(l.last, blockBytes+room)
	if err != nil {
		return err
	}
	l.inline.encodeMark(f, l.last, p)
	return l.flushInline(f)
}

// flushInline writes and syncs l.inline, and adds it to the log.
func (l *Log) flushInline(f *file) error {
	w := &l.inline
	defer w.reset()
	err := l.writer.write(l.fsys, f, w.vectors, w.pos)
	if err == nil {
		err = f.Datasync()
		f.abandoned = f.abandoned || err != nil // no later sync of it counts
	}
	if err != nil {
		w.release()
		// This write may be whole. Until another one has replaced it durably, a later one could be joined to it.
		l.writer.settled = false
		return OrNoRoom(err) // where blocks are copied on write. The next write covers the same pages
	}
	return l.add(f, w)
}

// add adds a durable write at the end of the newest file to the log.
func (l *Log) add(f *file, w *write) error {
	if half := f.size / 2; f.end <= half && w.end > half {
		l.planNext(f)
	}
	f.end, l.progress, l.marked = w.end, w.progress, len(w.entries) == 0
	l.mu.Lock()
	f.slots, l.last, l.cache = append(f.slots, w.slots...), w.last, append(l.cache, w.entries...)
	for _, c := range w.entries {
		l.cacheBytes += weight(c.entry)
	}
	l.mu.Unlock()
	return l.recordEnd(f, l.marked) // no write is expected soon after a mark
}

// room returns the file for a write of size bytes that follows an entry.
func (l *Log) room(prev ID, size int64) (*file, error) {
	l.checkIdle()
	f := l.files[len(l.files)-1]
	if prev == l.last && f.hasRoom(f.end, size) {
		return f, nil
	}
	want := f.size
	if prev == l.last && !f.abandoned {
		want = l.grownSize(f)
	}
	return l.roll(prev, size, want)
}

// roll begins the next file after an entry, with room for a write of size bytes, and seals the last one.
func (l *Log) roll(prev ID, size, want int64) (*file, error) {
	if err := l.Settle(); err != nil {
		return nil, err
	}
	f := l.files[len(l.files)-1]
	next, err := l.nextFile(header{sequence: f.sequence + 1, origin: f.origin, prev: prev, progress: l.progress}, blockBytes+size, min(want, l.sizeMax()))
	if err != nil {
		return nil, err
	}
	return next, f.writeSeal()
}

// writeSeal records that a later file exists. A full disk leaves the file without a seal, as a crash before this
// step does, because the next write may be the one that frees space. The file endName then proves the later file.
func (f *file) writeSeal() error {
	_, err := f.WriteAt(f.seal(), sealPos)
	if err == nil {
		err = f.Datasync()
	}
	if err != nil {
		f.abandoned = true // so that it is not used again
	}
	return unlessNoRoom(err)
}
