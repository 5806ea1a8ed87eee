package raftlog

import (
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/oncelog/oncelog/internal/invariant"
	"github.com/oncelog/oncelog/internal/plant"
)

var padding [blockBytes]byte

// Append makes entries durable, and replaces those from the first one's index on. The log becomes
// a user of the share of each entry that has one. After ErrNoRoom those may be gone, but none is added.
func (l *Log) Append(entries []*pb.Entry, shares map[*pb.Entry]*Share, p Progress) error {
	prev := ID{Index: entries[0].GetIndex() - 1}
	var known bool
	prev.Term, known = l.Term(prev.Index)
	invariant.Check(known, "entry %d does not follow the log, which has %d to %d", prev.Index+1, l.base.Index+1, l.last.Index)
	size := int64(len(entries)) * recordBytes
	for _, e := range entries {
		size += int64(len(e.Data))
	}
	f, err := l.room(prev, roundUp(size))
	if err != nil {
		return err
	}
	l.records = slices.Grow(l.records[:0], len(entries)*recordBytes)
	slots, pos, chain := f.slots, f.end, f.salt
	for i, e := range entries {
		r := record{kind: e.GetType(), size: uint32(len(e.Data)), sum: sumOf(e.GetType(), e.Data), id: ID{e.GetIndex(), e.GetTerm()}, progress: p}
		if i == 0 {
			r.flags |= flagFirst
		}
		if i == len(entries)-1 {
			r.flags |= flagLast
		}
		b := l.records[i*recordBytes : (i+1)*recordBytes]
		chain = r.put(b, chain)
		l.vectors = append(l.vectors, b, e.Data)
		slots = append(slots, r.slot(pos))
		pos = slots[len(slots)-1].end()
	}
	if err := l.write(f, size, p, false); err != nil {
		return err
	}
	l.marked = false
	last := entries[len(entries)-1]
	l.mu.Lock()
	defer l.mu.Unlock()
	f.slots, l.last = slots, ID{last.GetIndex(), last.GetTerm()}
	for _, e := range entries {
		l.cache = append(l.cache, cached{e, shares[e].Hold()})
		l.cacheBytes += weight(e)
	}
	return nil
}

// slot returns the slot of a record at a position.
func (r record) slot(pos int64) slot {
	return slot{term: r.id.Term, pos: pos + recordBytes, size: r.size, sum: r.sum, kind: r.kind}
}

// Mark stores the progress, and proves that the last entries were written whole: if they rot, Load
// reports damage. It does nothing if both are done.
func (l *Log) Mark(p Progress) error {
	if l.marked && p == l.progress {
		return nil
	}
	f, err := l.room(l.last, blockBytes)
	if err != nil {
		return err
	}
	l.records = slices.Grow(l.records[:0], recordBytes)[:recordBytes]
	record{flags: flagFirst | flagLast | flagMark, id: l.last, progress: p}.put(l.records, f.salt)
	l.vectors = append(l.vectors, l.records)
	err = l.write(f, recordBytes, p, true)
	l.marked = err == nil
	return err
}

// write writes and syncs the vectors, which have size bytes. Whole pages need not be read first.
// pauses is set if no other write is expected soon.
func (l *Log) write(f *file, size int64, p Progress, pauses bool) error {
	l.vectors = append(l.vectors, padding[:roundUp(size)-size])
	err := l.writer.write(l.fsys, f, l.vectors, f.end)
	clear(l.vectors)
	l.vectors = l.vectors[:0]
	if err == nil && !(plant.Enabled && plant.Is(plant.RaftLogUnsynced)) {
		err = f.Datasync()
	}
	if err != nil {
		return OrNoRoom(err) // where blocks are copied on write. The next write covers the same pages
	}
	f.end, l.progress = f.end+roundUp(size), p
	return l.end.record(l.fsys, l.dir, f, pauses)
}

// room returns the file for a write of size bytes that follows an entry.
func (l *Log) room(prev ID, size int64) (*file, error) {
	f := l.files[len(l.files)-1]
	if prev == l.last && f.end+size <= f.size {
		return f, nil
	}
	want := f.size
	if prev == l.last {
		want *= 4
	}
	return l.roll(prev, size, want)
}

// roll begins the next file after an entry, with room for a write of size bytes, and seals the last one.
func (l *Log) roll(prev ID, size, want int64) (*file, error) {
	f := l.files[len(l.files)-1]
	next, err := l.nextFile(header{sequence: f.sequence + 1, origin: f.origin, prev: prev, progress: l.progress}, blockBytes+size, min(want, l.fileBytes))
	if err != nil {
		return nil, err
	}
	if _, err := f.WriteAt(f.seal(), sealPos); err != nil {
		return nil, err
	}
	return next, f.Datasync()
}
