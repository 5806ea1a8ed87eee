package repair

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/partition/logscan"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/vfs"
)

// This file has the repair of a tiered partition. Uploaded offsets are final, so the log must reach their
// end, and those that the disk has lost are downloaded again.

// Remote is the uploaded part of a log. salvage.History describes the methods.
type Remote interface {
	Readable() bool
	Doubtful() bool
	End() int64
	Released() int64
	LostFrom(first int64) int64
	Run(offset int64) (first, next int64)
	Contradicts(ctx context.Context, b batch.Batch) (bool, error)
	Survey() func(batch.Batch)
	Fillable(ctx context.Context) (bool, error)
	// These need Readable.
	FirstRecords(ctx context.Context, first, next int64) (base int64, _ error)
	Batches(ctx context.Context, first, next int64, do func(batch.Batch) error) error
	Aborted(ctx context.Context, offset int64) (_ *index.Txn, base int64, _ error)
}

// ErrNeedsBucket is the error of a repair that could hide or contradict uploaded records.
var ErrNeedsBucket = errors.New("the repair needs the bucket: run it with --tier, or set RepairOptions.Bucket")

// remoteStart is how the start and the end of a local log fit its uploads.
type remoteStart struct {
	moved    bool  // the local log begins elsewhere after the repair,
	offset   int64 // namely here
	diverged bool  // it has other records than the bucket
	short    bool  // it ends before the uploads do
}

// compareRemote compares the log, which is readable up to an offset, with its uploads.
func (o *Partition) compareRemote(ctx context.Context, end int64) (r remoteStart, err error) {
	first, found, err := o.FirstBase()
	if err != nil {
		return r, err
	}
	uploaded := o.Remote.End()
	r.short = end < uploaded
	if found {
		_, last, err := o.batchAt(min(end, uploaded) - 1)
		if last != nil && err == nil {
			r.diverged, err = o.Remote.Contradicts(ctx, last)
		}
		if err != nil {
			return r, err
		}
	}
	switch {
	case r.diverged && !o.Remote.Readable():
		return r, fmt.Errorf("the log has other records than were uploaded with the same offsets; %w", ErrNeedsBucket)
	case r.diverged, r.short && (!found || end <= o.Remote.Released()):
		r.offset, r.moved = uploaded, true
	case found && o.Remote.LostFrom(first) < first:
		r.offset, r.moved = o.Remote.LostFrom(first), true
	}
	return r, nil
}

// FirstBase returns the base of the first segment, and whether there is one.
func (o Partition) FirstBase() (base int64, found bool, err error) {
	listing, err := segment.List(o.overlaid(), o.Dir)
	if err != nil || len(listing.Segments) == 0 {
		return 0, false, err
	}
	return listing.Segments[0].Base, true, nil
}

// overlaid returns the files with the contents of journal and write buffer. A plan reports why that fails.
func (o *Partition) overlaid() vfs.FS {
	over, _ := o.Overlay()
	return over.FS
}

// BatchAt returns the batch with an offset, or nil if it is missing or follows damage in its segment.
func (o Partition) BatchAt(offset int64) (batch.Batch, error) {
	b, _, err := o.batchAt(offset)
	return b, err
}

// batchAt also returns the last batch of that segment, up to the offset, that has a producer's records.
func (o *Partition) batchAt(offset int64) (found, data batch.Batch, err error) {
	files := o.overlaid()
	listing, err := segment.List(files, o.Dir)
	if err != nil {
		return nil, nil, err
	}
	i := len(listing.Segments) - 1
	for i >= 0 && listing.Segments[i].Base > offset {
		i--
	}
	if i < 0 {
		return nil, nil, nil
	}
	f := listing.Segments[i]
	file, err := files.Open(f.Paths[segment.KindLog])
	if err != nil {
		return nil, nil, err
	}
	next := f.Base
	_, err = logscan.Batches(file, 0, f.Size, true, func(b batch.Batch, _ int64) (more bool, _ error) {
		if b.BaseOffset() != next {
			return false, nil
		}
		if !b.IsControl() && b.RecordCount() > 0 {
			data = append(data[:0], b...)
		}
		if next = b.NextOffset(); next > offset {
			found = slices.Clone(b)
		}
		return found == nil, nil
	})
	return found, data, errors.Join(err, file.Close())
}

// setAside takes the segments out of the log that end below its new start. The log is readable up to end.
func (s *scan) setAside(listing *segment.Listing, end int64) {
	start := s.o.start
	if !start.moved || start.offset != s.o.Remote.End() || !start.short && !start.diverged {
		return
	}
	step := storage.RepairStep{Kind: storage.RepairBucket, File: s.o.Dir, First: start.offset, Next: start.offset, Producer: batch.NoProducer,
		Reason: fmt.Sprintf("the bucket has the offsets up to %d, so the local log continues after them", start.offset-1)}
	if start.diverged {
		step.Kind, step.Reason = storage.RepairCut, fmt.Sprintf("the bucket has other records with offsets up to %d, and they are final", start.offset-1)
		for _, at := range listing.Snapshots {
			s.plan.removed = append(s.plan.removed, listing.SnapshotPath(at))
		}
		listing.Snapshots = nil
	}
	for ; len(listing.Segments) > 0; listing.Segments = listing.Segments[1:] {
		f := listing.Segments[0]
		if f.Base >= start.offset || end > start.offset && (len(listing.Segments) == 1 || listing.Segments[1].Base > start.offset) {
			break
		}
		for k := segment.KindLog; k < segment.KindSnapshot; k++ {
			if f.Paths[k] != "" {
				s.plan.removed = append(s.plan.removed, f.Paths[k])
			}
		}
		if start.diverged {
			step.Bytes += f.Size
		}
	}
	if s.plan.Steps = append(s.plan.Steps, step); len(listing.Segments) == 0 {
		s.begin(start.offset, segment.SegmentFiles{Base: start.offset})
	}
}

// cover covers the offsets of a step, which the disk has lost, with the batches in the bucket or with empty
// ones. of is the header of the batch that had them, or nil.
func (s *scan) cover(step storage.RepairStep, of *batch.Header) {
	if s.o.Remote == nil || step.First >= step.Next {
		s.lose(step, of)
		return
	}
	// part returns the step for the offsets up to next. Only the first one that loses them counts the bytes.
	part := func(next int64) (storage.RepairStep, *batch.Header) {
		p := step
		p.First, p.Next, step.Bytes, step.Batches = s.next, next, 0, 0
		if p.First != step.First || p.Next != step.Next {
			return p, nil
		}
		return p, of
	}
	for s.next < step.Next && s.err == nil {
		first, next := s.o.Remote.Run(s.next)
		next = min(next, step.Next)
		switch {
		case first > s.next:
			s.lose(part(min(first, step.Next)))
		case !s.o.Remote.Readable():
			s.leaveRemote(step, next, of)
		default:
			s.download(step, next, func(next int64) { s.lose(part(next)) })
		}
	}
}

// leaveRemote covers uploaded offsets with empty batches, in whose place readers get the records in the bucket.
func (s *scan) leaveRemote(step storage.RepairStep, next int64, of *batch.Header) {
	s.noteRemote(step, s.next, next, "are read from the bucket until a repair with --tier downloads them")
	if step.First != s.next || step.Next != next {
		of = nil
	}
	s.fillOffsets(next, of)
}

// noteRemote adds the step for offsets that are damaged on the disk, and are not lost.
func (s *scan) noteRemote(step storage.RepairStep, first, next int64, what string) {
	s.plan.Steps = append(s.plan.Steps, storage.RepairStep{Kind: storage.RepairBucket, File: step.File, Pos: step.Pos, First: first, Next: first,
		Producer: batch.NoProducer, Reason: fmt.Sprintf("the offsets %d to %d %s: %s", first, next-1, what, step.Reason)})
}

// download keeps the batches that the bucket has up to an offset, and calls lose for what it cannot read.
// The last batch may end after the offset, if damage has made that a guess.
func (s *scan) download(step storage.RepairStep, next int64, lose func(next int64)) {
	first := s.next
	note := func() {
		if s.next > first {
			s.noteRemote(step, first, s.next, "are downloaded from the bucket")
		}
	}
	err := s.o.Remote.Batches(s.ctx, s.next, next, func(b batch.Batch) error {
		if b.BaseOffset() < s.next {
			return nil
		}
		if b.BaseOffset() > s.next {
			note()
			lose(b.BaseOffset())
			first = s.next
		}
		if s.out.size()+int64(len(b)) > math.MaxInt32 { // an index has no greater positions
			s.begin(s.next, segment.SegmentFiles{Base: s.next})
		}
		s.out.download(b)
		s.epochs.learn(b)
		s.kept(b)
		return s.err
	})
	if s.err = cmp.Or(s.err, err); s.err == nil {
		if note(); s.next < next {
			lose(next)
		}
	}
}

// decided returns markers for the ongoing transactions whose outcome the bucket shows, and which may have
// ended below an offset. A segment is uploaded only after all its transactions have ended, and lists those
// that were aborted. An early COMMIT marker does no harm, because the real one commits the rest.
func (s *scan) decided(next int64, of *batch.Header) (markers []batch.Marker) {
	if s.o.Remote == nil || of != nil && !of.IsControl() {
		return nil
	}
	end := s.o.Remote.End()
	for t := range s.txns.table.Ongoing() {
		if of != nil && of.Producer.ID != t.Producer.ID {
			continue
		}
		if !s.o.Remote.Readable() {
			if t.First < end {
				s.err = cmp.Or(s.err, fmt.Errorf("the marker of a transaction with uploaded records may be lost; %w", ErrNeedsBucket))
			}
			continue
		}
		aborted, base, err := s.o.Remote.Aborted(s.ctx, min(t.First, end-1))
		if s.err = cmp.Or(s.err, err); aborted == nil || base > s.next {
			continue
		}
		info, _ := s.txns.table.Info(t.Producer.ID)
		m := batch.Marker{Producer: t.Producer, CoordinatorEpoch: max(info.CoordinatorEpoch, 0), Timestamp: info.LastTimestamp}
		switch at := abortOf(aborted, t.Producer.ID, t.First); {
		case at < 0 && t.First < end:
			m.Commit = true
			markers = append(markers, m)
		case at >= 0 && at < next && abortOf(s.txns.aborts, t.Producer.ID, t.First) < 0: // otherwise its place is known
			markers = slices.Insert(markers, 0, m)
		}
	}
	return markers
}

// abortOf returns the offset of the ABORT marker of the transaction in which a producer wrote an offset, or -1.
func abortOf(aborted *index.Txn, producer, offset int64) int64 {
	for i := 0; aborted != nil && i < aborted.Len(); i++ {
		if t := aborted.At(i); t.ProducerID == producer && t.First <= offset && offset <= t.Last {
			return t.Last
		}
	}
	return -1
}

// addDecided writes the markers of decided into the first lost offsets below next whose batch is not known.
func (s *scan) addDecided(next int64, of *batch.Header) {
	markers := s.decided(next, of)
	if len(markers) == 0 {
		return
	}
	known := slices.DeleteFunc(s.txns.known(s.next, next), func(b batch.Batch) bool { return !b.IsControl() })
	for len(markers) > 0 && s.next < next {
		var b batch.Batch
		if len(known) > 0 && known[0].BaseOffset() == s.next {
			b, known = known[0], known[1:]
		} else {
			b, markers = batch.AppendMarker(nil, markers[0]), markers[1:]
		}
		b.Stamp(s.next, s.epochs.likelyEpoch(s.next, s.epochs.before))
		s.add(b)
	}
}

// endDecided ends the log with the markers of decided. They are missing if the log has lost more than any
// local file shows.
func (s *scan) endDecided() {
	s.txns.aborts = index.NewTxn(s.next)
	if n := int64(len(s.decided(math.MaxInt64, nil))); n > 0 && s.out != nil {
		s.plan.Steps = append(s.plan.Steps, storage.RepairStep{Kind: storage.RepairSkip, File: s.o.Path(s.out.base, segment.KindLog), First: s.next, Next: s.next + n,
			Producer: batch.NoProducer, Reason: "the bucket shows that transactions have ended whose markers are missing"})
		s.recordLost(s.next+n, nil)
		s.addDecided(math.MaxInt64, nil)
	}
}

// download appends a batch that the bucket has.
func (r *repairedSegment) download(b batch.Batch) {
	if n := len(r.parts); n == 0 || r.parts[n-1].next != b.BaseOffset() || r.parts[n-1].next == 0 {
		r.parts = append(r.parts, filePart{first: b.BaseOffset()})
	}
	last := &r.parts[len(r.parts)-1]
	last.next, last.size = b.NextOffset(), last.size+int64(len(b))
}

func (r *repairedSegment) size() (n int64) {
	for i := range r.parts {
		n += r.parts[i].size
	}
	return n
}

// download writes a part that the bucket has.
func (a *prepared) download(ctx context.Context, to vfs.File, at int64, part *filePart) error {
	end := at + part.size
	err := a.p.o.Remote.Batches(ctx, part.first, part.next, func(b batch.Batch) error {
		n, err := to.WriteAt(b, at)
		at += int64(n)
		return err
	})
	if err == nil && at != end {
		err = fmt.Errorf("the bucket no longer has all offsets from %d to %d", part.first, part.next-1)
	}
	return err
}
