package raftlog

import (
	"cmp"
	"slices"
	"sync/atomic"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/oncelog/oncelog/internal/cluster/pins"
	"github.com/oncelog/oncelog/internal/partition/quorum"
)

// Bulk is a write of entries whose large portions go to their segments instead of the log.
//
// The caller starts it with StartBulk. It then calls Flush of the result and, at the same time, stores the portions,
// each followed by Stored. After Flush it calls Complete, with or without waiting for all portions, and at last Finish.
type Bulk struct {
	log      *Log
	entries  []*pb.Entry
	portions []quorum.Portion
	outlines [][]byte
	decoded  []decodedOutline // without the rest
	size     int64            // in the file

	slots   []slot       // set by StartBulk
	missing atomic.Int64 // portions that are not stored and pinned
}

// PlanBulk returns the write of entries that refers to some portions of their Content. It returns nil if the log
// cannot refer to one of the files.
func (l *Log) PlanBulk(entries []*pb.Entry, portions []quorum.Portion) *Bulk {
	b := &Bulk{log: l, entries: entries, portions: portions, decoded: make([]decodedOutline, len(entries))}
	b.missing.Store(int64(len(portions)))
	for _, p := range portions {
		path, isLocal := l.pathOf(p.Path)
		if !isLocal {
			return nil
		}
		for _, f := range p.Frames {
			d := &b.decoded[f.Entry]
			d.references = append(d.references, reference{at: f.At, length: len(f.Batches), pos: p.Pos, path: path})
			p.Pos += int64(len(f.Batches))
		}
	}
	var written, places int64
	for i, e := range entries {
		d := &b.decoded[i]
		d.size, d.sum = uint32(len(e.Data)), sumOf(e.GetType(), e.Data)
		slices.SortFunc(d.references, func(a, b reference) int { return cmp.Compare(a.at, b.at) })
		b.outlines = append(b.outlines, appendOutline(nil, e.Data, d.sum, d.references))
		written += recordBytes + int64(len(b.outlines[i]))
		places += roundUp(int64(d.size))
	}
	b.size = roundUp(written) + places
	return b
}

// StartBulk is Start for a bulk write. If it returns nil, the caller can finish all writes in flight, call MakeRoom
// and try again.
func (l *Log) StartBulk(b *Bulk, shares map[*pb.Entry]*Share, p Progress) *Flight {
	return l.start(b.entries, shares, p, b)
}

// MakeRoom prepares the log for a bulk write that follows its last entry. No write may be in flight. It has the
// errors of Append.
func (l *Log) MakeRoom(b *Bulk) error { return l.markWithRoom(l.progress, b.size) }

// reserve adds the places of the data to the write of the outlines.
func (b *Bulk) reserve(f *file, w *write) {
	for i, written := range w.slots {
		w.slots[i] = outlinedSlot(f, written, b.decoded[i], w.end, needsStoring)
		w.end = roundUp(w.slots[i].end())
	}
	b.slots = w.slots
}

// Stored pins the i-th portion, which is durable in its segment. Any goroutine may call it, even after Complete.
func (b *Bulk) Stored(i int) {
	p := &b.portions[i]
	r := pins.Range{Name: p.Path, From: p.Pos, To: p.Pos}
	isHeld, isLate := true, false
	for j, f := range p.Frames {
		r.To += int64(len(f.Batches))
		if j+1 < len(p.Frames) && p.Frames[j+1].Entry == f.Entry {
			continue
		}
		o := b.slots[f.Entry].outline
		isHeld = b.log.pins.Hold(o, r) && isHeld
		isLate = o.isDone() || isLate
		r.From = r.To
	}
	if isLate {
		b.log.releasePins()
	}
	if isHeld {
		b.missing.Add(-1)
	}
}

// Complete ends the storing of the portions of a bulk write, after its Flush. If a segment has not taken its portion
// by now, Complete writes the data of the entries into their places. It may run on any goroutine.
func (w *Flight) Complete() {
	b := w.bulk
	if w.err != nil || b.relyOnSegments() {
		return
	}
	b.drop()
	for i, s := range b.slots {
		if len(s.outline.extents) > 0 && w.err == nil {
			w.err = w.put(padded(b.entries[i].Data), s.pos)
			s.outline.isFilled.Store(true)
		}
	}
	if w.err == nil {
		w.err = w.file.Datasync()
	}
}

// relyOnSegments reports whether all portions are pinned, and none has been changed since.
func (b *Bulk) relyOnSegments() bool {
	if b.missing.Load() > 0 {
		return false
	}
	for _, s := range b.slots {
		if len(s.outline.extents) > 0 && !s.outline.need.CompareAndSwap(needsStoring, needsSegments) {
			return false
		}
	}
	return true
}

// drop releases the pins of a write that needs no segment. b may be nil.
func (b *Bulk) drop() {
	if b == nil {
		return
	}
	for _, s := range b.slots {
		s.outline.need.Store(needsNothing)
	}
	b.log.releasePins()
}

// padded returns data with the zeros that complete its last block.
func padded(data []byte) [][]byte {
	size := int64(len(data))
	return [][]byte{data, padding[:roundUp(size)-size]}
}
