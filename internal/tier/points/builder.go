package points

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/log"
)

// source is a partition of a cut.
type source struct {
	*catalog.CutPartition
	key    tier.Key
	tiered tier.Extent // as of a moment before the cut
}

// saved is a partition that this process has put into packs.
type saved struct {
	*partition
	tiered   tier.Extent
	segments []*segment.Segment // those that partition.Segments were read from
}

// matches reports whether the source is still as it was saved.
func (s *saved) matches(src source) bool {
	if s == nil || s.bounds() != src.Bounds || s.tiered.End != src.tiered.End {
		return false
	}
	now, err := src.Files.Segments(s.segments[0].Base) // the caller meets an error again
	return err == nil && slices.Equal(now, s.segments)
}

// knownSegment is what this process has put into packs of a local segment.
type knownSegment struct {
	savedSegment
	next   int64
	closed bool
}

// builder puts the partitions of one cut into packs, as far as no usable pack has them.
type builder struct {
	*memory
	packer *packer
	files  map[content]extent // indexes and other small files that need no upload
	buffer []byte
}

// dismiss releases the closed segments of a source that the point will not read: those that are deleted,
// tiered or in usable packs. If it needs one after all, and that is gone, the attempt starts over.
func (m *memory) dismiss(src source) {
	segments, _ := src.Files.Segments(0) // the builder meets an error again
	var done []*segment.Segment
	for i := 1; i < len(segments); i++ {
		in, next := segments[i-1], segments[i].Base
		if old, known := m.known[in]; next <= max(src.Start, src.tiered.End) || known && old.closed && old.next == next && m.hasAll(old.extents) {
			done = append(done, in)
		}
	}
	src.Files.Done(done...)
}

// partition returns the description of a partition.
func (b *builder) partition(src source) (*saved, error) {
	at, snapshot, err := src.Files.Snapshot()
	if err != nil {
		return nil, err
	}
	// The producer state at the end needs the batches after the snapshot, or all without one.
	segments, err := src.Files.Segments(min(max(src.Start, src.tiered.End), at))
	if err != nil {
		return nil, err
	}
	p := &partition{Topic: src.Topic, Index: src.Index, Start: src.Start, End: src.End, Cleaned: src.Cleaned, Epoch: src.Epoch,
		Rewritten: src.Files.Rewritten(), TieredBytes: src.tiered.Bytes, SnapshotAt: at}
	for i, in := range segments {
		k := knownSegment{Base: in.Base, next: src.End, closed: i < len(segments)-1}
		if k.closed {
			k.next = segments[i+1].Base
		}
		if err := b.segment(src, in, &k); err != nil {
			return nil, err
		}
		b.known[in], p.Segments = k, append(p.Segments, k.savedSegment)
	}
	p.Epochs, p.Snapshot = b.file(src.Files.Epochs()), b.file(snapshot)
	return &saved{partition: p, tiered: src.tiered, segments: slices.Clone(segments)}, nil
}

// file returns an extent with the content of a file, and takes over its memory.
func (b *builder) file(file []byte) extent {
	e, found := b.files[contentOf(file)]
	if !found {
		e, _ = b.packer.add(file)
		b.files[e.content] = e
	}
	return e
}

// segment fills in the runs and the indexes of a segment.
func (b *builder) segment(src source, in *segment.Segment, k *knownSegment) error {
	old, known := b.known[in]
	if known && old.next == k.next && old.closed == k.closed && b.hasAll(old.extents) {
		*k = old
		return nil
	}
	h, err := src.Files.Acquire(in)
	if err != nil {
		return err
	}
	defer h.Release()
	txns, err := h.TxnsBelow(k.next) // The log may remove the index files after Done.
	if err != nil {
		return err
	}
	var offsets *index.Offset
	var times *index.Time
	if k.closed {
		if offsets, times, err = h.OffsetsBelow(k.next); err != nil {
			return err
		}
	}
	src.Files.Done(in)
	r := segmentReader{builder: b, src: src, in: in, handle: h, size: in.Size(), knownSegment: k}
	if known {
		r.offer(old.Runs, true)
	} else {
		r.offerEarlier()
	}
	if err := r.runs(); err != nil {
		b.unfinished[src.key] = k.Runs // a large segment need not start over
		return err
	}
	if k.closed {
		k.Offsets = b.file(offsets.AppendTo(nil, 0))
		k.Times = b.file(times.AppendTo(nil, 0))
	}
	k.Txns = b.file(txns.AppendTo(nil, 0))
	return nil
}

// segmentReader divides one segment into runs: those that packs have, and new ones between them.
type segmentReader struct {
	*builder
	*knownSegment
	src    source
	in     *segment.Segment
	handle *segment.Handle
	size   int64
	offers map[int64]offer // by first offset
}

// offer is a run in a usable pack that the segment may have.
type offer struct {
	run
	certain bool // it was read from this segment
}

// offer adds those runs that fit into the segment, and are not due to be merged.
func (r *segmentReader) offer(runs []run, certain bool) {
	var fit []run
	added, next := r.size, r.Base
	for _, u := range runs {
		if u.From >= r.Base && u.Next <= r.next && r.has(u.extent) {
			fit, added, next = append(fit, u), added-u.Size, u.Next
		}
	}
	if next == r.next { // what else the segment has lies beyond the cut, or between the runs
		added = 0
	}
	r.offers = map[int64]offer{}
	for _, u := range fit[:keptRuns(fit, added, r.closed)] {
		// Compaction joins segments and shrinks their runs, which would otherwise add up for ever.
		if certain || r.src.Files.Gapless() || !r.closed || u.Next == r.next || !isSmall(u.Size) {
			r.offers[u.From] = offer{run: u, certain: certain}
		}
	}
	for _, u := range r.unfinished[r.src.key] {
		if u.From >= r.Base && u.Next <= r.next && r.has(u.extent) && !isSmall(u.Size) {
			r.offers[u.From] = offer{run: u}
		}
	}
}

// offerEarlier offers the runs of the previous point. Another process or another node has written
// them, or the segment has replaced the one from which they were read.
func (r *segmentReader) offerEarlier() {
	var runs []run
	if before := r.earlier[r.src.key]; before != nil {
		first, _ := slices.BinarySearchFunc(before.Segments, r.Base, func(s savedSegment, base int64) int { return cmp.Compare(s.Base, base) })
		for _, s := range before.Segments[max(first-1, 0):] {
			if s.Base >= r.next {
				break
			}
			runs = append(runs, s.Runs...)
		}
		mayDiffer := !r.src.Files.Gapless() || r.Base < r.src.Start
		r.removed = r.removed || r.Base < before.End && mayDiffer && !r.src.Internal()
	}
	r.offer(runs, false)
}

// runs sets the runs of the segment.
func (r *segmentReader) runs() error {
	pos, offset := int64(0), r.Base
	for offset < r.next && pos < r.size {
		if r.packer.ctx.Err() != nil {
			return context.Cause(r.packer.ctx)
		}
		o, found := r.offers[offset]
		var err error
		if found && !o.certain {
			found, err = r.hasRun(o.run, pos)
		}
		if err == nil && !found {
			o.run, err = r.newRun(pos, offset)
		}
		if err != nil {
			return err
		}
		r.Runs = append(r.Runs, o.run)
		pos, offset = pos+o.Size, o.Next
	}
	if offset > r.next || offset < r.next && (r.src.Files.Gapless() || !r.closed) {
		return &log.CorruptionError{File: r.in.Path(segment.KindLog), Pos: pos, Offset: offset, ReadableFrom: r.next,
			Err: fmt.Errorf("%w: the segment ends at offset %d, and not at %d", log.ErrUnexpectedOffset, offset, r.next)}
	}
	return checkGap(r.src.Log, offset, r.next) // a compacted log can lose a segment too
}

// hasRun reports whether the segment has a run at a position. Without compaction, the header of the
// last batch proves that: it has the offset and a checksum, and erasure would have moved it.
func (r *segmentReader) hasRun(u run, pos int64) (bool, error) {
	switch {
	case pos+u.Size > r.size || u.LastSize < batch.HeaderSize || u.LastSize > u.Size:
		return false, nil
	case r.src.Files.Gapless() && u.From >= r.src.Start:
		var header [batch.HeaderSize]byte
		if n, err := r.handle.File.ReadAt(header[:], pos+u.Size-u.LastSize); n < len(header) {
			return false, err
		}
		return xxhash.Sum64(header[:]) == u.LastSum, nil
	}
	sum := xxhash.New()
	r.buffer = slices.Grow(r.buffer[:0], int(min(u.Size, 1<<20)))
	_, err := io.CopyBuffer(sum, io.NewSectionReader(r.handle.File, pos, u.Size), r.buffer[:min(cap(r.buffer), 1<<20)])
	return sum.Sum64() == u.Sum, err
}

// newRun puts the batches from a position on into a pack, up to the next offered run.
func (r *segmentReader) newRun(pos, offset int64) (run, error) {
	u := run{From: offset}
	piece := r.packer.grow(r.buffer[:0], r.size-pos)
	err := r.src.Files.Scan(r.in, r.handle, pos, offset, func(b batch.Batch) bool {
		if len(piece) > 0 && int64(len(piece)+len(b)) > r.packer.size {
			return false
		}
		piece = append(piece, b...)
		u.Next, u.LastSize = b.NextOffset(), int64(len(b))
		_, offered := r.offers[u.Next]
		return u.Next < r.next && !offered
	})
	if err == nil && len(piece) == 0 { // a truncation has removed what was beyond the cut
		err = segment.ErrGone
	}
	if err != nil {
		return u, err
	}
	u.LastSum = xxhash.Sum64(piece[int64(len(piece))-u.LastSize:][:batch.HeaderSize])
	u.extent, r.buffer = r.packer.add(piece)
	return u, nil
}

// checkGap returns the error that a reader gets for the offsets [from, next), which have no batch. It returns
// nil if compaction or a deletion has removed them.
func checkGap(l *log.Log, from, next int64) error {
	from = max(from, l.Frontiers().LogStart)
	if from >= next {
		return nil
	}
	f, err := l.Read(from, log.ReadOptions{BytesMax: -1})
	if err == nil {
		f.Close()
	}
	if _, deleted := errors.AsType[*log.OffsetError](err); deleted {
		return nil
	}
	return err
}
