package wal

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/oncelog/oncelog/internal/basics/bufpool"
	"github.com/oncelog/oncelog/internal/vfs"
)

// Piece is a part of a segment file, [Pos, Pos+Length), with whole batches. Source has its
// bytes, from position At on.
type Piece struct {
	Segment     int64 // base offset
	Pos, Length int64 // bytes
	First, Next int64 // offsets of its batches: [First, Next)
	Source      io.ReaderAt
	At          int64
	// Certain is set if the piece is exactly what was last appended there. If the segment has
	// something else, another program wrote it. Without Certain the piece may be older than
	// the segment.
	Certain bool
}

// ReadAt reads bytes of the piece; pos counts from its start.
func (p Piece) ReadAt(b []byte, pos int64) error {
	n, err := p.Source.ReadAt(b, p.At+pos)
	if n == len(b) {
		return nil
	}
	if err == nil || err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	return fmt.Errorf("read bytes %d to %d of segment %d: %w", p.Pos+pos, p.Pos+pos+int64(len(b)), p.Segment, err)
}

// bySegment groups pieces by segment, in order. Where two overlap, the later one is valid.
func bySegment(pieces []Piece) map[int64][]Piece {
	groups := map[int64][]Piece{}
	for _, p := range pieces {
		groups[p.Segment] = append(groups[p.Segment], p)
	}
	return groups
}

// writeBytes is the size of the reads and writes of WritePieces.
const writeBytes = 256 << 10

// WriteOptions configures WritePieces.
type WriteOptions struct {
	Path func(segment int64) string // returns the path of a segment file
	// Missing skips the first bytes of a piece that the file already has. The page cache may have
	// bytes that the device does not have, so the caller must rewrite those.
	Missing bool
	// Unsynced leaves the rewrite of all bytes, and the sync of the directory, to the caller.
	Unsynced bool
}

// WritePieces writes the pieces into their segment files with vfs.Rewrite, and returns what it
// wrote. It syncs the directory dir. If it is interrupted, call it again.
func WritePieces(fsys vfs.FS, dir string, pieces []Piece, o WriteOptions) (written []Piece, err error) {
	groups := bySegment(pieces)
	bases := make([]int64, 0, len(groups))
	for base := range groups {
		bases = append(bases, base)
	}
	if len(bases) == 0 {
		return nil, nil
	}
	slices.SortFunc(bases, cmp.Compare)
	block := bufpool.GetBlock()
	defer bufpool.PutBlock(block)
	buffer := block[:writeBytes:writeBytes]
	for _, base := range bases {
		wrote, err := writeSegment(fsys, o.Path(base), groups[base], o, buffer)
		if err != nil {
			return nil, err
		}
		written = append(written, wrote...)
	}
	if o.Unsynced {
		return written, nil
	}
	return written, fsys.SyncDir(dir)
}

func writeSegment(fsys vfs.FS, path string, pieces []Piece, o WriteOptions, buffer []byte) (written []Piece, err error) {
	f, err := fsys.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return nil, err
	}
	missing := o.Missing
	write := func(f vfs.File) (err error) {
		pieces, err = writeInto(f, pieces, missing, buffer)
		missing = false // a second call writes the same bytes
		return err
	}
	if o.Unsynced {
		err = write(f)
	} else {
		err = vfs.Rewrite(fsys, path, f, write)
	}
	return pieces, errors.Join(err, f.Close())
}

// writeInto writes pieces into a file, and returns what it wrote. For missing see WriteOptions.
func writeInto(f vfs.File, pieces []Piece, missing bool, buffer []byte) (written []Piece, err error) {
	w, data := pieceWriter{file: f, held: buffer[:0]}, int64(0)
	if missing {
		if data, err = f.Size(); err == nil {
			data = vfs.DataEnd(f, data)
		}
	}
	for i := 0; i < len(pieces) && err == nil; i++ {
		p := pieces[i]
		if p.Pos < data {
			if err = w.flush(); err == nil {
				p, err = p.missing(f, buffer)
			}
		}
		if err == nil && p.Length > 0 {
			err, written = w.add(p), append(written, p)
		}
	}
	if err == nil {
		err = w.flush()
	}
	return written, err
}

// missing returns the piece without the first bytes that f already has.
func (p Piece) missing(f vfs.File, buffer []byte) (Piece, error) {
	for p.Length > 0 {
		half := min(p.Length, int64(len(buffer)/2))
		want, got := buffer[:half], buffer[half:2*half]
		if err := p.ReadAt(want, 0); err != nil {
			return p, err
		}
		n, err := f.ReadAt(got, p.Pos)
		if err != nil && err != io.EOF {
			return p, err
		}
		same := int64(n)
		if !bytes.Equal(want[:n], got[:n]) {
			for same = 0; want[same] == got[same]; {
				same++
			}
		}
		p.Pos, p.At, p.Length = p.Pos+same, p.At+same, p.Length-same
		if same < half {
			break
		}
	}
	return p, nil
}

// pieceWriter writes pieces that follow each other in one write.
type pieceWriter struct {
	file vfs.File
	held []byte // not written yet; its capacity is the size of a write
	pos  int64  // of held in the file
}

func (w *pieceWriter) add(p Piece) error {
	for done := int64(0); done < p.Length; {
		n := len(w.held)
		if n == cap(w.held) || w.pos+int64(n) != p.Pos+done {
			if err := w.flush(); err != nil {
				return err
			}
			n, w.pos = 0, p.Pos+done
		}
		w.held = w.held[:min(int64(n)+p.Length-done, int64(cap(w.held)))]
		if err := p.ReadAt(w.held[n:], done); err != nil {
			return err
		}
		done += int64(len(w.held) - n)
	}
	return nil
}

func (w *pieceWriter) flush() (err error) {
	if len(w.held) > 0 {
		_, err = w.file.WriteAt(w.held, w.pos)
	}
	w.held = w.held[:0]
	return err
}
