package logscan

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/bufpool"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/vfs"
)

// Overlay returns the Source with a file system that shows the pieces in their places in the
// segments, and with only those pieces that recovery has to write. It also sets Gaps.Settled.
//
// Errors: a *storage.ForeignWriterError, those of the file system. Then it returns s.
func (s *Source) Overlay() (Source, error) {
	over := *s
	if over.Pieces = nil; s.Clean {
		return over, nil
	}
	var err error
	if over.Gaps.Settled, err = s.isSettled(); err != nil {
		return *s, err
	}
	block := bufpool.GetBlock()
	defer bufpool.PutBlock(block)
	check := pieceCheck{source: s, under: window{bytes: block[:0]}}
	defer check.close()
	for i := range s.References {
		// References take little space, so the journal can refer to far more than recovery has to read.
		if r := &s.References[i]; r.First >= s.Points.RecoveryPoint {
			if err := check.reference(r); err != nil {
				return *s, err
			}
		}
	}
	for _, p := range s.Pieces {
		err := check.piece(p)
		if _, foreign := errors.AsType[*storage.ForeignWriterError](err); foreign && !p.Certain {
			continue
		}
		if err != nil {
			return *s, err
		}
		if p.Next > s.Points.RecoveryPoint { // otherwise it is in the file
			over.Pieces = append(over.Pieces, p)
		}
	}
	over.FS = s.View(over.Pieces)
	return over, nil
}

// View returns a file system that shows pieces in their places, whatever the files have there.
func (s *Source) View(pieces []wal.Piece) vfs.FS {
	if len(pieces) == 0 {
		return s.FS
	}
	files := wal.Files{}
	files.Add(pieces, s.logPath)
	return wal.View(s.FS, files)
}

// WriteOptions of Source.WritePieces.
type WriteOptions = wal.WriteOptions

// WritePieces writes the pieces that Overlay chose into the segments, and returns what it wrote. It
// sets o.Path, and can be repeated.
func (s *Source) WritePieces(pieces []wal.Piece, o WriteOptions) ([]wal.Piece, error) {
	// On a full device the file of the next segment may have the only space.
	if err := segment.RemovePrepared(&segment.Environment{FS: s.FS, Dir: s.Dir}); err != nil {
		return nil, err
	}
	o.Path = s.logPath
	return wal.WritePieces(s.FS, s.Dir, pieces, o)
}

// pieceCheck compares pieces and references with their files, which it reads from front to back. A journal can
// have a piece for each batch.
type pieceCheck struct {
	source *Source
	path   string // of the file of the last piece; "": there was none
	base   int64
	under  window // its file is nil if that is missing
	data   int64  // the file has only zeros from here on
}

func (c *pieceCheck) close() {
	if c.under.file != nil {
		c.under.file.Close()
	}
	c.under = window{bytes: c.under.bytes[:0]}
}

// open makes the file of a segment the current one.
func (c *pieceCheck) open(base int64) error {
	if c.path != "" && c.base == base {
		return nil
	}
	c.close()
	c.path, c.base, c.data = c.source.logPath(base), base, 0
	f, err := c.source.FS.Open(c.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	c.under.file = f
	if c.under.size, err = f.Size(); err == nil {
		c.data = vfs.DataEnd(f, c.under.size)
	}
	return err
}

// piece compares the batches of a piece with what the file has in their places. That is the same,
// torn, or not written yet; a complete different batch is from another program.
func (c *pieceCheck) piece(p wal.Piece) error {
	if err := c.open(p.Segment); err != nil || p.Pos >= c.data {
		return err
	}
	scan := segment.NewScanner(io.NewSectionReader(p.Source, p.At, p.Length), 0, p.Length, false)
	defer scan.Close()
	for scan.Next() {
		b, pos := scan.Batch(), p.Pos+scan.Pos()
		if pos >= c.data || c.under.size-pos < batch.HeaderSize {
			return nil
		}
		other, err := c.under.batch(pos)
		if err != nil {
			return err
		}
		if len(other) > 0 && !sameBody(other, b) && other.Check() == nil && other.BaseOffset() >= p.Segment {
			return &storage.ForeignWriterError{File: c.path, Pos: pos, Offset: b.BaseOffset(),
				Reason: fmt.Sprintf("a batch of %d bytes at offset %d stands there", len(other), other.BaseOffset())}
		}
	}
	return scan.Err()
}

// overrun returns an error for two segments that both have batches for the same offsets, if
// the journal shows which of them this program wrote: another program continued the other.
func (s *Source) overrun(before, f segment.SegmentFiles) error {
	if s.Clean || !s.Journaled || f.Base < s.Durable() || f.Base >= s.JournalEnd {
		return nil
	}
	ours := func(in segment.SegmentFiles) bool {
		return slices.ContainsFunc(s.Pieces, func(p wal.Piece) bool { return p.Certain && p.Segment == in.Base && p.Next > f.Base })
	}
	if ours(f) {
		return s.overrunIn(before, f.Base, "our segment ends there")
	}
	if ours(before) { // f is left from a roll that failed
		return s.overrunIn(f, f.Base, "our segment before it goes on there")
	}
	return nil
}

// overrunIn returns the error for the first batch of a segment that is not below an offset.
func (s *Source) overrunIn(f segment.SegmentFiles, offset int64, why string) error {
	path := f.Paths[segment.KindLog]
	file, err := s.FS.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	scan := segment.NewScanner(file, 0, f.Size, true)
	defer scan.Close()
	for next := f.Base; scan.Next(); next = scan.Batch().NextOffset() {
		if b := scan.Batch(); b.BaseOffset() >= offset {
			if b.BaseOffset() > next && next < s.Durable() { // the batch was on the device before: its offset is damaged
				return nil
			}
			return &storage.ForeignWriterError{File: path, Pos: scan.Pos(), Offset: offset,
				Reason: fmt.Sprintf("%s, and a batch of %d bytes at offset %d stands there", why, len(b), b.BaseOffset())}
		}
	}
	return nil
}

// reference compares a batch with what the journal has of it. If the batch is damaged, checkJournal
// reports that.
func (c *pieceCheck) reference(r *storage.Reference) error {
	if err := c.open(r.Segment); err != nil || c.under.size-r.Pos < batch.HeaderSize {
		return err
	}
	other, err := c.under.batch(r.Pos)
	if err != nil || len(other) == 0 || other.CRC() == r.CRC && other.BaseOffset() == r.First || other.Check() != nil {
		return err
	}
	return &storage.ForeignWriterError{File: c.path, Pos: r.Pos, Offset: r.First,
		Reason: fmt.Sprintf("a batch of %d bytes at offset %d stands there", len(other), other.BaseOffset())}
}

// sameBody reports whether two batches differ at most in what no checksum covers, as after
// a write that was torn between sectors.
func sameBody(a, b batch.Batch) bool {
	const covered = batch.MagicEnd - 1
	return len(a) == len(b) && bytes.Equal(a[covered:], b[covered:])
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
