package logscan

import (
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/vfs"
)

// Walk reads the segments of a log in order and checks that their batches follow each other.
// Set the exported fields and call Run once.
type Walk struct {
	Source  *Source // with its pieces laid over the files
	Listing *segment.Listing
	Epochs  []checkpoint.EpochEntry // of the file
	First   int                     // index of the segment at which the walk begins
	Visitor Visitor
	// Gone is set if another process may be writing the log. Then a segment is read with the
	// size that it has. Gone is called for one that was deleted since it was listed, or trimmed
	// while it was read, and reports whether to continue without it.
	Gone func(f segment.SegmentFiles) bool
	// SkipEmpty leaves a segment without bytes unopened, and the Visitor gets no file for it. It
	// excludes Gone.
	SkipEmpty bool
	// Windows, if set, provides mappings through which batches are read. It excludes Gone.
	Windows *segment.Files

	i      int                  // index of the segment that is read, or about to be
	files  segment.SegmentFiles // of the last segment that was opened
	file   vfs.File
	at     Place // after the last batch
	unsure bool  // at.Offset is only a lower bound, because of damage or a deleted segment
	cut    bool  // the batches of the segment end at at
	ended  bool  // and so does the log
	end    End
}

// Place is a byte position in a segment, and the offset that follows there.
type Place struct{ Pos, Offset int64 }

// Unknown is the Offset of a Place at which any batch may follow.
const Unknown = -1

// Visitor receives the parts of a log that recovery keeps, and the damage between them. An error
// of a method ends the walk.
type Visitor interface {
	// Gap is called before a segment that does not begin where the one before it ended. d.Offset
	// is that end, and d.ReadableFrom the base offset. Segments that overlap are GapDamage.
	Gap(g Gap, d *Damage) error
	// Segment is called for the i-th segment, and returns where to begin reading it. file is
	// open until SegmentEnd returns.
	Segment(i int, f segment.SegmentFiles, file vfs.File) (Place, error)
	// Batch is called for a valid batch in its place, and returns the offset that follows.
	Batch(b batch.Batch, pos int64) (next int64, err error)
	// Damage is called for anything else in a file below the recovery point. It returns where to
	// continue, which is after d.Pos.
	Damage(d *Damage) (Place, error)
	// SegmentEnd is called with the end of what is kept of the segment.
	SegmentEnd(end Place) error
}

// Damage is a part of the log below the recovery point that cannot be read: the offsets from
// Offset to ReadableFrom, which were in the bytes [Pos, To) of File.
type Damage struct {
	storage.CorruptionError
	Base int64 // of the segment
	To   int64 // Pos if bytes are missing
	// Batch is the batch at Pos if it is whole, but its offset or its leader epoch does not fit.
	// It is valid until the Visitor returns.
	Batch batch.Batch
}

// NewDamage describes offsets [offset, next) that are missing at a position of a segment.
func NewDamage(f segment.SegmentFiles, pos, offset, next int64, cause error) *Damage {
	return &Damage{Base: f.Base, To: pos,
		File: f.Paths[segment.KindLog], Pos: pos, Offset: offset, ReadableFrom: next, Err: cause}
}

// Run reads the log from the segment First on, and returns where it ends.
//
// Errors: those of the Visitor and of the file system, a *storage.ForeignWriterError, and
// batch.ErrLegacyMagic for a log in a format older than record batches; with Windows, vfs.ErrFault.
func (w *Walk) Run() (_ End, err error) {
	if w.Windows != nil {
		defer vfs.CatchFault(vfs.ExpectFault(), &err)
	}
	segments := w.Listing.Segments
	w.at.Offset = w.Source.Points.LogStart
	for w.i = w.First; w.i < len(segments) && !w.ended; w.i++ {
		err := w.segment(segments[w.i])
		hasChanged := errors.Is(err, fs.ErrNotExist) || errors.Is(err, io.EOF)
		if w.Gone != nil && hasChanged && w.Gone(segments[w.i]) {
			w.unsure = true
		} else if err != nil {
			return End{}, err
		}
	}
	err = w.conclude()
	return w.end, err
}

// segment reads one segment, unless it is no part of the log.
func (w *Walk) segment(f segment.SegmentFiles) (err error) {
	if w.i > w.First && !w.unsure && f.Base != w.at.Offset {
		if kept, err := w.atBoundary(f); !kept || err != nil {
			return err
		}
	}
	if w.file = nil; f.Size > 0 || !w.SkipEmpty {
		if w.file, err = w.Source.FS.Open(f.Paths[segment.KindLog]); err != nil {
			return err
		}
		defer w.file.Close()
	}
	w.files, w.cut = f, false
	if err := w.measure(); err != nil {
		return err
	}
	start, err := w.Visitor.Segment(w.i, w.files, w.file)
	if err != nil {
		return err
	}
	for w.moveTo(start); w.at.Pos < w.files.Size && !w.cut; {
		if err := w.batches(); err != nil {
			return err
		}
	}
	return w.Visitor.SegmentEnd(w.at)
}

// measure updates the size of a segment that another process may extend or trim.
func (w *Walk) measure() (err error) {
	if w.Gone != nil {
		w.files.Size, err = w.file.Size()
	}
	return err
}

func (w *Walk) moveTo(p Place) {
	w.at.Pos, w.unsure = p.Pos, p.Offset == Unknown
	if !w.unsure {
		w.at.Offset = p.Offset
	}
}

// batches reads the segment up to its end, a cut, or damage after which the Visitor continues
// elsewhere.
func (w *Walk) batches() error {
	sequence, limit := w.sequence(), w.Source.limit()
	scan := segment.NewScanner(w.file, w.at.Pos, w.files.Size, true)
	scan.InPlace(w.file, w.Windows)
	tail, err := scanAll(scan, w.file, w.files.Size, func(b batch.Batch, pos int64) (more bool, err error) {
		after := pos + int64(len(b))
		err = sequence.Accept(b, pos)
		if err == nil {
			err = w.checkCrossing(b)
		}
		if err == nil && b.NextOffset() > limit {
			err = ErrNotJournaled
		}
		switch {
		case err == nil:
			sequence.Next, err = w.Visitor.Batch(b, pos)
			w.moveTo(Place{after, sequence.Next})
			return true, err
		case err == ErrNotJournaled || segment.Misplaced(err):
			err = w.atInvalid(Tail{Kind: TailInvalid, Pos: pos, Err: err}, b)
			sequence = w.sequence()
			return w.at.Pos == after, err
		}
		return false, err
	})
	switch {
	case err != nil || tail.Kind == TailNone:
		return err
	case tail.Kind == TailLegacy:
		return fmt.Errorf("%s at byte %d: %w", w.files.Paths[segment.KindLog], tail.Pos, tail.Err)
	}
	if err := w.measure(); err != nil || w.files.Size <= tail.Pos { // it was trimmed meanwhile
		return err
	}
	return w.atInvalid(tail, nil)
}

// checkCrossing is Source.CheckCrossing for the next batch.
func (w *Walk) checkCrossing(b batch.Batch) error {
	if w.unsure {
		return nil
	}
	return w.Source.CheckCrossing(w.at.Offset, b, w.Listing.Segments[w.i+1:])
}

// sequence returns the check of the batches that follow. Their offsets are limited by what is
// known for certain: the start of the next segment below the recovery point, or the end at which
// the log was closed.
func (w *Walk) sequence() segment.Sequence {
	s, later := w.Source, w.Listing.Segments[w.i+1:]
	sequence := segment.NewSequence(w.file, w.files.Base, w.files.Size, w.at.Offset, s.Gaps.None())
	if w.unsure {
		sequence.Next = Unknown
	}
	switch {
	case len(later) > 0 && later[0].Base < s.Durable():
		sequence.Until = later[0].Base
	case len(later) == 0 && s.Clean && s.Points.RecoveryPoint > 0:
		sequence.Until = s.Points.RecoveryPoint
	}
	return sequence
}

// FindReadable completes damage that the Visitor was given with where the log can be read again:
// at the next whole batch of the file, or at the start of the next segment that is not empty.
func (w *Walk) FindReadable(d *Damage) (err error) {
	d.ReadableFrom, d.To, err = FindBatch(w.file, d.Pos+1, w.files.Size, d.Offset)
	if err != nil || d.ReadableFrom >= 0 {
		return err
	}
	d.To = w.files.Size
	for _, f := range w.Listing.Segments[w.i+1:] {
		if f.Base >= d.Offset && f.Size > 0 {
			d.ReadableFrom = f.Base
			break
		}
	}
	return nil
}
