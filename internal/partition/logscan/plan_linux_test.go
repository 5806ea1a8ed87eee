package logscan

import (
	"bytes"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/vfs"
)

// witness is a Follower that counts, and makes the windows fault at a batch.
type witness struct {
	mem             *vfs.Mem
	failAt          int64
	begun           int
	batches, mapped int64 // since the last Begin
}

func (w *witness) Begin(*Plan, vfs.File, Place) { w.begun, w.batches, w.mapped = w.begun+1, 0, 0 }

func (w *witness) Batch(b batch.Batch) error {
	w.batches, w.mapped = w.batches+1, w.mapped+int64(w.mem.Windows())
	if b.BaseOffset() == w.failAt {
		w.mem.FailWindows()
	}
	return nil
}

// TestNewPlan_InPlace reads a log of markers through windows. It must end where it does without.
func TestNewPlan_InPlace(t *testing.T) {
	const count, inPiece = 10_000, 8000
	var whole []byte
	for offset := range int64(count) {
		b := batch.Batch(batch.AppendMarker(nil, batch.Marker{Producer: batch.Producer{ID: 1}}))
		b.Stamp(offset, 0)
		whole = append(whole, b...)
	}
	size := int64(len(whole))
	piecePos := size / count * inPiece
	piece := wal.Piece{Pos: piecePos, Length: size - piecePos, First: inPiece, Next: count, Source: bytes.NewReader(whole), At: piecePos}
	for name, c := range map[string]struct {
		file   []byte
		pieces []wal.Piece
		failAt int64
		walks  int
	}{
		"whole":                 {file: whole, failAt: -1, walks: 1},
		"torn":                  {file: append(whole[:size:size], whole[:40]...), failAt: -1, walks: 1},
		"a piece over zeros":    {file: append(whole[:piecePos:piecePos], make([]byte, size)...), pieces: []wal.Piece{piece}, failAt: -1, walks: 1},
		"a piece after the end": {file: whole[:piecePos], pieces: []wal.Piece{piece}, failAt: -1, walks: 1},
		"a fault":               {file: whole, failAt: 500, walks: 2},
	} {
		t.Run(name, func(t *testing.T) {
			mem := vfs.NewMem()
			mem.SetWindows()
			s := Source{FS: mem, Dir: "/"}
			if err := vfs.WriteTemp(mem, s.logPath(0), c.file); err != nil {
				t.Fatal(err)
			}
			s.FS = s.View(c.pieces)
			files := segment.NewFiles(1, 1).WithWindows(segment.WindowLimits{Count: 1, Stride: vfs.WindowAlign, ReadMin: 100})
			w := &witness{mem: mem, failAt: c.failAt}
			p, err := NewPlan(&s, PlanOptions{IndexIntervalBytes: 4096, Follower: w, Windows: files})
			if err != nil {
				t.Fatal(err)
			}
			if end := p.Walked[0].End; end != (Place{size, count}) || w.batches != count {
				t.Errorf("the log ends at %+v after %d batches, want %d in %d bytes", end, w.batches, count, size)
			}
			if w.begun != c.walks || w.mapped > 0 != (c.walks == 1) || mem.Windows()+files.Windows() != 0 {
				t.Errorf("%d walks, the last with %d batches in place; %d windows are left", w.begun, w.mapped, mem.Windows())
			}
		})
	}
}
