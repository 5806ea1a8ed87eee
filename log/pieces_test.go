package log

import (
	"bytes"
	"errors"
	"os"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/storage"
)

// abandoned returns the options of a log that was not closed after appends of these
// batches.
func abandoned(t *testing.T, batches ...batch.Batch) Options {
	t.Helper()
	b := newDirectBed(t, Config{})
	for _, v := range batches {
		b.append(v)
	}
	if err := b.l.Abandon(); err != nil {
		t.Fatal(err)
	}
	o := b.o
	o.host.Clean, o.host.Points = false, Points{}
	return o
}

// stamped returns a batch with its offset and leader epoch, as a log stores it.
func stamped(v batch.Batch, offset int64) batch.Batch {
	s := batch.Batch(bytes.Clone(v))
	s.Stamp(offset, 0)
	return s
}

func pieceOf(pos, first int64, batches ...batch.Batch) wal.Piece {
	var all []byte
	next := first
	for _, v := range batches {
		all = append(all, v...)
		next = v.NextOffset()
	}
	return wal.Piece{Pos: pos, Length: int64(len(all)), First: first, Next: next, Source: bytes.NewReader(all), Certain: true}
}

// TestLoad_SegmentsEndBeforeJournal: batches that the journal lists but does not contain
// must be in the segments. If the segments end earlier, the log is damaged, not shorter.
func TestLoad_SegmentsEndBeforeJournal(t *testing.T) {
	o := abandoned(t, plain(3, "x"), plain(2, "y"))
	o.host.Journaled, o.host.JournalEnd = true, 7
	_, err := loadLog(o)
	c, ok := errors.AsType[*CorruptionError](err)
	if !ok || c.Offset != 5 {
		t.Fatalf("got %v, want damage at offset 5", err)
	}
	o.host.JournalEnd = 5
	l, err := loadLog(o)
	if err != nil {
		t.Fatal(err)
	}
	if end := l.Frontiers().LogEnd; end != 5 {
		t.Errorf("the log ends at %d, want 5", end)
	}
	if err := l.Abandon(); err != nil {
		t.Error(err)
	}
}

// TestLoad_BatchesAboveJournalEnd: batches above the end of the journal were never
// acknowledged. Even if they are valid, they are not part of the log; they are saved beside
// it.
func TestLoad_BatchesAboveJournalEnd(t *testing.T) {
	o := abandoned(t, plain(3, "x"), plain(2, "y"))
	o.host.Journaled, o.host.JournalEnd = true, 3
	l, err := loadLog(o)
	if err != nil {
		t.Fatal(err)
	}
	r, err := owner.Inside(l).Recover(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if end := l.Frontiers().LogEnd; end != 3 || len(r.CutFiles) != 1 || !r.ValidAfter {
		t.Errorf("the log ends at %d, recovery %+v", end, r)
	}
	if err := l.Abandon(); err != nil {
		t.Error(err)
	}
}

// TestLoad_BatchOfAnotherProgram: if the segment has a batch of another program where the
// journal has one, Load refuses the log and changes nothing. The same batch, a torn one or
// none is accepted.
func TestLoad_BatchOfAnotherProgram(t *testing.T) {
	first := plain(3, "x")
	second, other := plain(2, "y"), plain(2, "of another program")
	o := abandoned(t, first)
	size := int64(len(first))
	for _, c := range []struct {
		name    string
		there   batch.Batch // in the file, in place of the second
		foreign bool
	}{
		{"nothing", nil, false},
		{"the same", stamped(second, 3), false},
		{"torn", stamped(other, 3)[:len(other)-1], false},
		{"another", stamped(other, 3), true},
	} {
		t.Run(c.name, func(t *testing.T) {
			f, err := o.FS.OpenFile(o.Dir+"/00000000000000000000.log", 2, 0)
			if err != nil {
				t.Fatal(err)
			}
			if err := f.Truncate(size); err != nil {
				t.Fatal(err)
			}
			if _, err := f.WriteAt(c.there, size); err != nil {
				t.Fatal(err)
			}
			if err := f.Close(); err != nil {
				t.Fatal(err)
			}
			o := o
			o.host.Pieces = []wal.Piece{pieceOf(size, 3, stamped(second, 3))}
			o.host.Journaled, o.host.JournalEnd = true, 5
			l, err := loadLog(o)
			e, foreign := errors.AsType[*storage.ForeignWriterError](err)
			if foreign != c.foreign || foreign && (e.Offset != 3 || e.Pos != size) || !foreign && err != nil {
				t.Fatalf("got %v", err)
			}
			if foreign {
				return
			}
			if end := l.Frontiers().LogEnd; end != 5 {
				t.Errorf("the log ends at %d, want 5", end)
			}
			if err := l.Abandon(); err != nil {
				t.Error(err)
			}
		})
	}
}

// TestLoad_EmptySegmentWrittenByAnotherProgram: a failed roll left an empty segment at the
// log end. Another program used it as the active segment; its batch there makes Load refuse
// the log.
func TestLoad_EmptySegmentWrittenByAnotherProgram(t *testing.T) {
	first := plain(3, "x")
	o := abandoned(t, first)
	o.host.Pieces = []wal.Piece{pieceOf(int64(len(first)), 3, stamped(plain(2, "y"), 3))}
	o.host.Journaled, o.host.JournalEnd = true, 5
	other := stamped(plain(2, "of another program"), 3)
	for _, there := range [][]byte{nil, make([]byte, len(other)), other[:len(other)-1], other} {
		f, err := o.FS.OpenFile(o.Dir+"/00000000000000000003.log", os.O_CREATE|os.O_RDWR|os.O_TRUNC, 0o644)
		if err == nil {
			_, err = f.WriteAt(there, 0)
		}
		if err = errors.Join(err, f.Close()); err != nil {
			t.Fatal(err)
		}
		l, err := loadLog(o)
		if e, foreign := errors.AsType[*storage.ForeignWriterError](err); foreign != bytes.Equal(there, other) || foreign && (e.Offset != 3 || e.Pos != 0) || !foreign && err != nil {
			t.Fatalf("with %d bytes there: %v", len(there), err)
		}
		if err != nil {
			continue
		}
		if end := l.Frontiers().LogEnd; end != 5 {
			t.Errorf("with %d bytes there the log ends at %d, want 5", len(there), end)
		}
		if err := l.Abandon(); err != nil {
			t.Error(err)
		}
	}
}

// TestLoad_ReferenceToLargeBatch: the journal has only the position and checksum of a large
// batch. If a different valid batch is there, Load returns a ForeignWriterError; if the
// batch is torn or missing, a CorruptionError with the offset at which the log ends.
func TestLoad_ReferenceToLargeBatch(t *testing.T) {
	large, other := plain(3, "x"), plain(3, "y")
	for _, c := range []struct {
		name    string
		there   []batch.Batch
		foreign bool
		corrupt bool
	}{
		{"the same", []batch.Batch{large}, false, false},
		{"another", []batch.Batch{other}, true, false},
		{"nothing", nil, false, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			o := abandoned(t, c.there...)
			o.host.Journaled, o.host.JournalEnd = true, 3
			o.host.References = []storage.Reference{{CRC: large.CRC()}}
			l, err := loadLog(o)
			_, foreign := errors.AsType[*storage.ForeignWriterError](err)
			if foreign != c.foreign || errors.Is(err, ErrCorrupt) != c.corrupt || (err == nil) != (!c.foreign && !c.corrupt) {
				t.Errorf("loads with %v", err)
			}
			if l != nil && err == nil {
				l.Abandon()
			}
		})
	}
}
