package wal

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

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
	// Missing skips the first bytes of a piece that the file already has. Do not set it after
	// a failed sync: the page cache may have bytes that the device does not have.
	Missing bool
	// Unsynced leaves the syncs of files and directory to the caller.
	Unsynced bool
}

// WritePieces writes the pieces into their segment files, and returns what it wrote. It syncs
// the files, and the directory dir. If it is interrupted, call it again.
func WritePieces(fsys vfs.FS, dir string, pieces []Piece, o WriteOptions) (written []Piece, err error) {
	groups := bySegment(pieces)
	bases := make([]int64, 0, len(groups))
	for base := range groups {
		bases = append(bases, base)
	}
	slices.SortFunc(bases, cmp.Compare)
	buffer := make([]byte, writeBytes)
	for _, base := range bases {
		wrote, err := writeSegment(fsys, o.Path(base), groups[base], o, buffer)
		if err != nil {
			return nil, err
		}
		written = append(written, wrote...)
	}
	if len(bases) == 0 || o.Unsynced {
		return written, nil
	}
	return written, fsys.SyncDir(dir)
}

func writeSegment(fsys vfs.FS, path string, pieces []Piece, o WriteOptions, buffer []byte) (written []Piece, err error) {
	f, err := fsys.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return nil, err
	}
	for _, p := range pieces {
		if o.Missing {
			if p, err = p.missing(f, buffer); err != nil {
				break
			}
		}
		if err = writePiece(f, p, buffer); err != nil {
			break
		}
		if p.Length > 0 {
			written = append(written, p)
		}
	}
	if err == nil && !o.Unsynced {
		err = f.Datasync()
	}
	return written, errors.Join(err, f.Close())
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
		same := int64(0)
		for same < int64(n) && want[same] == got[same] {
			same++
		}
		p.Pos, p.At, p.Length = p.Pos+same, p.At+same, p.Length-same
		if same < half {
			break
		}
	}
	return p, nil
}

func writePiece(f vfs.File, p Piece, buffer []byte) error {
	for done := int64(0); done < p.Length; {
		b := buffer[:min(p.Length-done, int64(len(buffer)))]
		if err := p.ReadAt(b, done); err != nil {
			return err
		}
		if _, err := f.WriteAt(b, p.Pos+done); err != nil {
			return err
		}
		done += int64(len(b))
	}
	return nil
}
