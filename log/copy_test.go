package log

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/loghost"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/vfs"
)

// BenchmarkCutCopies measures how long CutCopies delays appends: an append needs one of the
// locks that CutCopies holds together.
func BenchmarkCutCopies(b *testing.B) {
	for _, n := range []int{10, 100, 1000} {
		b.Run(fmt.Sprint("partitions=", n), func(b *testing.B) {
			fs := vfs.NewMem()
			copies := make([]loghost.Copy, n)
			for i := range copies {
				tp := topic.Partition{Topic: "t", Index: int32(i)}
				if err := fs.Mkdir(tp.String(), 0o755); err != nil {
					b.Fatal(err)
				}
				l, err := loadLog(Options{FS: fs, Dir: tp.String(), Partition: tp})
				if err == nil {
					_, err = owner.Inside(l).Recover(b.Context())
				}
				if err != nil {
					b.Fatal(err)
				}
				defer l.Abandon()
				copies[i] = l.beginCopy()
			}
			b.ReportAllocs()
			for b.Loop() {
				inside{}.CutCopies(copies)
			}
		})
	}
}

// The log starts where its newest segment does and has no producer snapshot yet, so the
// producers are known only from the previous segment.
func TestCopy_ProducersBelowLogStart(t *testing.T) {
	b := newBed(t, Config{})
	b.append(idempotent(batch.Producer{ID: 7}, 0, 3))
	if _, err := b.l.DeleteRecords(t.Context(), 3); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(b.l.Roll(), b.fs.Mkdir("copy", 0o755)); err != nil {
		t.Fatal(err)
	}
	c := b.l.beginCopy()
	defer c.End()
	inside{}.CutCopies([]loghost.Copy{c})
	made, err := c.Write(t.Context(), loghost.CopyOptions{FS: b.fs, Dir: "copy"})
	if err != nil {
		t.Fatal(err)
	}
	b.o.Dir, b.o.host.Points, b.o.host.Clean = "copy", made.Points, true
	b.open()
	if f := b.l.Frontiers(); f.LogStart != 3 || f.LogEnd != 3 {
		t.Errorf("the copy has %+v, want 3 to 3", f)
	}
	if a := b.append(idempotent(batch.Producer{ID: 7}, 0, 3)); !a.Duplicate {
		t.Errorf("a batch that the original had is %+v in the copy, want a duplicate", a)
	}
}

// A copy has the leader epochs of its instant, also if records are deleted before it is written.
func TestCopy_EpochsBesideDeletion(t *testing.T) {
	b := newBed(t, Config{Delete: true})
	for epoch := range int32(2) {
		if err := b.l.BeginEpoch(epoch + 1); err != nil {
			t.Fatal(err)
		}
		b.append(plain(3, "x"))
		if err := b.l.Roll(); err != nil {
			t.Fatal(err)
		}
	}
	if err := b.fs.Mkdir("copy", 0o755); err != nil {
		t.Fatal(err)
	}
	c := b.l.beginCopy()
	defer c.End()
	inside{}.CutCopies([]loghost.Copy{c})
	if _, err := b.l.DeleteRecords(t.Context(), 5); err != nil {
		t.Fatal(err)
	}
	made, err := c.Write(t.Context(), loghost.CopyOptions{FS: b.fs, Dir: "copy"})
	if err != nil {
		t.Fatal(err)
	}
	b.o.Dir, b.o.host.Points, b.o.host.Clean = "copy", made.Points, true
	b.open()
	if got, want := b.l.Epochs(), []checkpoint.EpochEntry{{Epoch: 1, Start: 0}, {Epoch: 2, Start: 3}}; !slices.Equal(got, want) {
		t.Errorf("the copy has the epochs %+v, want %+v", got, want)
	}
}

// A truncation above the end of a copy may cut the file after the copy has pinned its segment.
func TestCopy_FileCutAboveItsEnd(t *testing.T) {
	b := newBed(t, Config{})
	first := idempotent(batch.Producer{ID: 7}, 0, 3)
	b.append(first)
	c := b.l.beginCopy()
	defer c.End()
	inside{}.CutCopies([]loghost.Copy{c})
	b.append(idempotent(batch.Producer{ID: 7}, 3, 3))
	_, err := b.l.Checkpoint(t.Context())
	if err := errors.Join(err, b.fs.Mkdir("copy", 0o755)); err != nil {
		t.Fatal(err)
	}
	f, err := b.fs.OpenFile(b.l.view.Load().segments[0].Path(segment.KindLog), os.O_RDWR, 0)
	if err == nil {
		err = errors.Join(f.Truncate(int64(len(first))), f.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
	if made, err := c.Write(t.Context(), loghost.CopyOptions{FS: b.fs, Dir: "copy"}); err != nil || made.Bytes != int64(len(first)) {
		t.Errorf("copied %d bytes, %v, want %d", made.Bytes, err, len(first))
	}
}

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
