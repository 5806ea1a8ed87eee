package log

import (
	"errors"
	"testing"

	"github.com/oncelog/oncelog/internal/partition/loghost"
	"github.com/oncelog/oncelog/internal/partition/segment"
)

// spareThree returns a log with three sealed segments whose records were deleted during a copy.
func spareThree(t *testing.T) (*bed, sender) {
	b := newBed(t, Config{Delete: true})
	for range 3 {
		b.append(plain(3, "x"))
		if err := b.l.Roll(); err != nil {
			t.Fatal(err)
		}
	}
	c := b.l.beginCopy()
	t.Cleanup(c.End)
	inside{}.CutCopies([]loghost.Copy{c})
	sender{c}.AllowRemoval()
	if _, err := b.l.DeleteRecords(t.Context(), 9); err != nil {
		t.Fatal(err)
	}
	return b, sender{c}
}

func TestCopy_FullDiskTakesItsRemovedSegments(t *testing.T) {
	b, s := spareThree(t)
	segments, err := s.Segments(0)
	if err != nil || len(segments) != 4 || len(b.l.view.Load().segments) != 1 {
		t.Fatalf("the copy has %d segments, and the log %d: %v", len(segments), len(b.l.view.Load().segments), err)
	}
	h, err := s.Acquire(segments[0])
	if err != nil || h.Release() != nil {
		t.Fatal(err)
	}
	_ = b.l.reportError(ErrNoSpace)
	if _, err := s.Acquire(segments[1]); !errors.Is(err, segment.ErrGone) {
		t.Errorf("after the disk was full, the copy gets a removed segment: %v", err)
	}
}

func TestCopy_SegmentsStayInTheLogWithoutDescriptors(t *testing.T) {
	was := sparedMax
	defer func() { sparedMax = was }()
	limit := sparedOpen.Load() + 1
	sparedMax = func() int64 { return limit }
	b, s := spareThree(t)
	if n := len(b.l.view.Load().segments); n != 3 {
		t.Errorf("the log has %d segments, want all but the first", n)
	}
	if err := b.fs.Mkdir("copy", 0o755); err != nil {
		t.Fatal(err)
	}
	if made, err := s.copy.Write(t.Context(), loghost.CopyOptions{FS: b.fs, Dir: "copy"}); err != nil || made.Bytes != 3*int64(len(plain(3, "x"))) {
		t.Errorf("it has copied %d bytes: %v", made.Bytes, err)
	}
}
