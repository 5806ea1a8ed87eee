package log

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/plant"
	"github.com/oncelog/oncelog/internal/segment"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/wal"
)

// limit returns the offset at which the log ends, whatever its files have.
func (l *Log) limit() int64 {
	if l.o.Clean || !l.o.Journaled || plant.Enabled && plant.Is(plant.AboveJournal) {
		return math.MaxInt64
	}
	return max(l.o.JournalEnd, l.o.Points.RecoveryPoint)
}

// pathOf returns the path of the .log file of a segment.
func (l *Log) pathOf(base int64) string {
	return filepath.Join(l.o.Dir, segment.FileName(base, segment.KindLog))
}

// layPieces makes all reads until Recover see the pieces in their places in the segments.
func (l *Log) layPieces() error {
	if l.o.Clean {
		return nil
	}
	for i := range l.o.References {
		if err := l.checkReference(&l.o.References[i]); err != nil {
			return err
		}
	}
	if len(l.o.Pieces) == 0 {
		return nil
	}
	l.disk = l.o.FS
	var fitting []wal.Piece
	for _, p := range l.o.Pieces {
		err := l.checkPiece(p)
		if _, foreign := errors.AsType[*ForeignWriterError](err); foreign && (!p.Certain || plant.Enabled && plant.Is(plant.ForeignOverwritten)) {
			continue
		}
		if err != nil {
			return err
		}
		if p.Next > l.o.Points.RecoveryPoint { // otherwise it is in the file
			fitting = append(fitting, p)
		}
	}
	l.o.Pieces = fitting
	files := wal.Files{}
	files.Add(fitting, l.pathOf)
	view := wal.View(l.disk, files)
	l.o.FS, l.env.FS = view, view
	return nil
}

// WritePieces writes what journal and write buffer of a crashed store have of the log into
// its segments. Recover does that too. A store does it for all its logs before it recovers
// the first, because what Recover writes again may take the space that this needs.
func (l *Log) WritePieces() error {
	l.maintainMu.Lock()
	defer l.maintainMu.Unlock()
	if l.plan == nil || l.o.ReadOnly {
		return nil
	}
	return l.writePieces()
}

// writePieces writes the pieces into the segments. At DurabilityOS it leaves bytes that are
// there already to rewrite.
func (l *Log) writePieces() error {
	if l.disk == nil {
		return nil
	}
	// On a full device the file of the next segment may have the only space.
	if err := segment.RemovePrepared(&segment.Environment{FS: l.disk, Dir: l.o.Dir}); err != nil {
		return err
	}
	missing := l.o.Config.Durability == DurabilityOS && !l.o.Journaled // a repair has no configuration, and writes everything
	written, err := wal.WritePieces(l.disk, l.o.Dir, l.o.Pieces, wal.WriteOptions{Path: l.pathOf, Missing: missing})
	if err != nil {
		return err
	}
	l.o.FS, l.env.FS = l.disk, l.disk
	l.written, l.o.Pieces, l.disk = written, nil, nil
	return nil
}

// checkPiece compares the batches of a piece with what the file has in their places. That is
// the same, torn, or not written yet; a complete different batch is from another program.
func (l *Log) checkPiece(p wal.Piece) error {
	path := l.pathOf(p.Segment)
	under, err := l.disk.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer under.Close()
	size, err := under.Size()
	if err != nil {
		return err
	}
	files := wal.Files{}
	files.Add([]wal.Piece{p}, l.pathOf)
	over, err := wal.View(l.disk, files).Open(path)
	if err != nil {
		return err
	}
	defer over.Close()
	scan := segment.NewScanner(over, p.Pos, p.Pos+p.Length, false)
	defer scan.Close()
	window := window{file: under, size: size}
	for scan.Next() {
		b, pos := scan.Batch(), scan.Pos()
		if size-pos < batch.HeaderSize {
			return nil
		}
		other, err := window.batch(pos)
		if err != nil {
			return err
		}
		if len(other) > 0 && other.Check() == nil && other.BaseOffset() >= p.Segment && !sameBody(other, b) {
			return &ForeignWriterError{File: path, Pos: pos, Offset: b.BaseOffset(),
				Reason: fmt.Sprintf("a batch of %d bytes at offset %d stands there", len(other), other.BaseOffset())}
		}
	}
	return scan.Err()
}

// overrun returns an error for two segments that both have batches for the same offsets, if
// the journal shows which of them this program wrote: another program continued the other.
func (l *Log) overrun(before, f segment.SegmentFiles) error {
	if l.o.Clean || !l.o.Journaled || f.Base >= l.o.JournalEnd || plant.Enabled && plant.Is(plant.ForeignOverwritten) {
		return nil
	}
	ours := func(in segment.SegmentFiles) bool {
		return slices.ContainsFunc(l.o.Pieces, func(p wal.Piece) bool { return p.Certain && p.Segment == in.Base && p.Next > f.Base })
	}
	if ours(f) {
		return l.overrunIn(before, f.Base, "our segment ends there")
	}
	if ours(before) { // f is left from a roll that failed
		return l.overrunIn(f, f.Base, "our segment before it goes on there")
	}
	return nil
}

// overrunIn returns the error for the first batch of a segment that is not below an offset.
func (l *Log) overrunIn(f segment.SegmentFiles, offset int64, why string) error {
	path := f.Paths[segment.KindLog]
	file, err := l.o.FS.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	scan := segment.NewScanner(file, 0, f.Size, true)
	defer scan.Close()
	for scan.Next() {
		if b := scan.Batch(); b.BaseOffset() >= offset {
			return &ForeignWriterError{File: path, Pos: scan.Pos(), Offset: offset,
				Reason: fmt.Sprintf("%s, and a batch of %d bytes at offset %d stands there", why, len(b), b.BaseOffset())}
		}
	}
	return nil
}

// checkReference compares a large batch with what the journal has of it. If the batch is
// damaged, checkJournaled reports that.
func (l *Log) checkReference(r *Reference) error {
	path := l.pathOf(r.Segment)
	f, err := l.o.FS.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	size, err := f.Size()
	if err != nil || size-r.Pos < batch.HeaderSize {
		return err
	}
	w := window{file: f, size: size}
	other, err := w.batch(r.Pos)
	if err != nil || len(other) == 0 || other.Check() != nil || other.CRC() == r.CRC && other.BaseOffset() == r.First {
		return err
	}
	return &ForeignWriterError{File: path, Pos: r.Pos, Offset: r.First,
		Reason: fmt.Sprintf("a batch of %d bytes at offset %d stands there", len(other), other.BaseOffset())}
}

// sameBody reports whether two batches differ at most in what no checksum covers, as after
// a write that was torn between sectors.
func sameBody(a, b batch.Batch) bool {
	const covered = batch.MagicEnd - 1
	return len(a) == len(b) && bytes.Equal(a[covered:], b[covered:])
}

// checkJournaled returns an error if the log ends before the journal says, because all of that
// was acknowledged. layPieces shows the bytes that the journal has itself, so that what is
// missing is a large batch that it only refers to, or something before it.
func (l *Log) checkJournaled(p *loadPlan, end int64) error {
	if l.o.Clean || !l.o.Journaled || end >= l.o.JournalEnd {
		return nil
	}
	e := &CorruptionError{File: l.o.Dir, Offset: end, ReadableFrom: -1,
		Err: fmt.Errorf("the journal has offsets up to %d, and the batch at %d is missing or damaged", l.o.JournalEnd, end)}
	if n := len(p.walked); n > 0 {
		e.File, e.Pos = p.walked[n-1].files.Paths[segment.KindLog], p.walked[n-1].size
	}
	return e
}

// window reads a file from front to back.
type window struct {
	file  vfs.File
	size  int64
	at    int64
	bytes []byte
}

// windowBytes is the number of bytes that are read at once.
const windowBytes = 256 << 10

// show returns n bytes at pos, which must be in the file. They are valid until the next call.
func (w *window) show(pos int64, n int) ([]byte, error) {
	if pos < w.at || pos+int64(n) > w.at+int64(len(w.bytes)) {
		more := max(int64(n), min(windowBytes, w.size-pos))
		w.at, w.bytes = pos, slices.Grow(w.bytes[:0], int(more))[:more]
		if k, err := w.file.ReadAt(w.bytes, pos); k < len(w.bytes) {
			w.bytes = w.bytes[:0]
			return nil, err
		}
	}
	return w.bytes[pos-w.at:][:n], nil
}

// batch returns the batch whose header is at pos, or nil if it does not end in the file. The
// file must have a header at pos.
func (w *window) batch(pos int64) (batch.Batch, error) {
	head, err := w.show(pos, batch.HeaderSize)
	if err != nil {
		return nil, err
	}
	n, err := batch.Frame(head)
	if err != nil || n > w.size-pos {
		return nil, nil
	}
	return w.show(pos, int(n))
}
