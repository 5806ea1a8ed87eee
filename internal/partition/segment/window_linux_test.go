package segment

import (
	"bytes"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/vfs"
)

const stride = vfs.WindowAlign

// windowed returns an active segment of more than four strides, with at most count windows.
func windowed(t *testing.T, count int) (*bed, *Segment) {
	b := newBed(t)
	b.mem.SetWindows()
	b.env.Files = NewFiles(1, 1).WithWindows(WindowLimits{Count: count, Stride: stride, ReadMin: 100})
	var batches []batch.Batch
	for i := range int64(30) {
		batches = append(batches, record(i, 1, 5, 10_000))
	}
	return b, b.active(0, 100, batches)
}

// maps reports whether a range is returned in place, and compares it with the file.
func (b *bed) maps(s *Segment, pos, n int64) bool {
	b.Helper()
	h, err := s.Acquire()
	b.ok(err)
	defer h.Release()
	got, w := s.Mapped(h, pos, n)
	defer w.Release()
	if want := b.read(FileName(0, KindLog))[pos : pos+n]; w != nil && !bytes.Equal(got, want) {
		b.Errorf("%d bytes from %d differ from the file", n, pos)
	}
	return w != nil
}

func TestMapped_Ranges(t *testing.T) {
	b, s := windowed(t, 10)
	for _, c := range []struct {
		pos, n int64
		want   bool
	}{
		{0, 99, false}, {0, 100, true}, {0, 2 * stride, true}, {1, 2 * stride, false},
		{stride - 1, stride, true}, {stride, stride, true}, {s.Size() - 100, 100, true},
	} {
		if got := b.maps(s, c.pos, c.n); got != c.want {
			t.Errorf("%d bytes from %d: in place is %v", c.n, c.pos, got)
		}
	}
	if b.ok(s.Retire()); b.mem.Windows() != 0 || b.env.Files.Windows() != 0 {
		t.Errorf("%d windows are left", b.mem.Windows())
	}
}

func TestMapped_OnlyLargeReadsDisplace(t *testing.T) {
	b, s := windowed(t, 1)
	if !b.maps(s, 0, 100) || b.maps(s, stride, 100) || !b.maps(s, stride, 100*displaceFactor) || b.mem.Windows() != 1 {
		t.Errorf("%d windows", b.mem.Windows())
	}
}

func TestMapped_AfterRetire(t *testing.T) {
	b, s := windowed(t, 1)
	h, err := s.Acquire()
	b.ok(err)
	defer h.Release()
	b.ok(s.Retire())
	if _, w := s.Mapped(h, 0, 100); w != nil || b.mem.Windows() != 0 {
		t.Error("a retired segment is mapped")
	}
}

func TestUnmapIdle_KeepsWhatIsUsed(t *testing.T) {
	b, s := windowed(t, 10)
	h, err := s.Acquire()
	b.ok(err)
	defer h.Release()
	_, held := s.Mapped(h, 0, 100)
	b.maps(s, stride, 100)
	for round, want := range []int{3, 2, 2} {
		b.maps(s, 2*stride, 100)
		if b.env.Files.UnmapIdle(); b.mem.Windows() != want {
			t.Errorf("round %d: %d windows, want %d", round, b.mem.Windows(), want)
		}
	}
	held.Release()
	b.env.Files.UnmapIdle()
	if b.mem.Windows() != 0 {
		t.Errorf("%d idle windows", b.mem.Windows())
	}
}
