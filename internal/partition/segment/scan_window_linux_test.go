package segment

import (
	"bytes"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/vfs"
)

// copyCounter counts the bytes that are copied from a file.
type copyCounter struct {
	vfs.File
	copied int
}

func (c *copyCounter) ReadAt(b []byte, pos int64) (int, error) {
	n, err := c.File.ReadAt(b, pos)
	c.copied += n
	return n, err
}

func TestScanner_InPlace(t *testing.T) {
	usual := []int{5, 10_000, stride - 100, 10_000, stride - 100, stride - 100, 7, 30_000}
	for name, c := range map[string]struct {
		sizes   []int
		windows int
		copies  bool
	}{
		"across the borders of windows": {usual, 1, false},
		"a batch larger than a window":  {append([]int{5, 2 * stride}, usual...), 1, true},
		"mappings are turned off":       {usual, 0, true},
		"too short to be worth it":      {[]int{5, 100}, 1, true},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBed(t)
			b.mem.SetWindows()
			var batches []batch.Batch
			for i, size := range c.sizes {
				batches = append(batches, record(int64(i), 1, 5, size))
			}
			whole, want := join(batches), positions(batches)
			b.write(FileName(0, KindLog), whole)
			file, err := b.mem.Open(b.env.path(0, KindLog, SuffixNone))
			b.ok(err)
			defer file.Close()
			files := NewFiles(1, 1).WithWindows(WindowLimits{Count: c.windows, Stride: stride, ReadMin: 100})
			counter := &copyCounter{File: file}
			s := NewScanner(counter, 0, int64(len(whole)), true)
			s.InPlace(file, files)
			for i := range batches {
				if !s.Next() || s.Pos() != want[i] || !bytes.Equal(s.Batch(), batches[i]) || b.mem.Windows() > c.windows {
					t.Fatalf("batch %d at byte %d, with %d windows: %v", i, s.Pos(), b.mem.Windows(), s.Err())
				}
			}
			if s.Next() || s.Err() != nil || counter.copied > 0 != c.copies {
				t.Errorf("the scan ends with %v, and has copied %d bytes", s.Err(), counter.copied)
			}
			if s.Close(); b.mem.Windows() != 0 || files.Windows() != 0 {
				t.Errorf("%d windows are left, and %d are counted", b.mem.Windows(), files.Windows())
			}
		})
	}
}

func TestScanner_InPlaceDisplacesNoReader(t *testing.T) {
	b, segment := windowed(t, 1)
	if !b.maps(segment, 0, 100) {
		t.Fatal("the read is not in place")
	}
	file, err := b.mem.Open(segment.Path(KindLog))
	b.ok(err)
	defer file.Close()
	counter := &copyCounter{File: file}
	s := NewScanner(counter, 0, segment.Size(), true)
	defer s.Close()
	s.InPlace(file, b.env.Files)
	if !s.Next() || counter.copied == 0 || b.mem.Windows() != 1 || b.env.Files.Windows() != 1 {
		t.Errorf("%d bytes copied, %d windows: %v", counter.copied, b.mem.Windows(), s.Err())
	}
}
