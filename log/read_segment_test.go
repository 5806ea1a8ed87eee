package log

import (
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// countingBed returns a log without a write buffer, and the count of bytes read from its segments.
func countingBed(t *testing.T) (*bed, *int) {
	b, loaded := newDirectBed(t, Config{Durability: DurabilityOS}), new(int)
	b.o.FS = faultfs.New(b.fs, faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind == faultfs.Read && strings.HasSuffix(op.Name, ".log") {
			*loaded += int(op.Size)
		}
		return nil
	}})
	b.reopen()
	return b, loaded
}

// TestRead_LoadsOnce checks that a sequential reader gets full results, and loads little more.
func TestRead_LoadsOnce(t *testing.T) {
	for _, size := range []int{1 << 10, 7 << 10, 16 << 10, 100 << 10, 1_000_000} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			b, loaded := countingBed(t)
			v := sized(batch.Plain, 10, size)
			const reads = 6
			fit := DefaultReadBytes / len(v)
			for range reads * fit {
				b.append(v)
			}
			for i := range reads {
				*loaded = 0
				f, err := b.l.Read(int64(i*fit*10), ReadOptions{})
				if err != nil {
					t.Fatal(err)
				}
				if got := len(f.Bytes()); got != fit*len(v) || *loaded < got || *loaded > got+got/10 {
					t.Errorf("read %d loaded %d bytes and returned %d, want %d", i, *loaded, got, fit*len(v))
				}
				f.Close()
			}
		})
	}
}

// TestRead_LoadsVisible checks that a reader loads little of what is above the last stable offset.
func TestRead_LoadsVisible(t *testing.T) {
	for _, size := range []int{1 << 10, 16 << 10} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			b, loaded := countingBed(t)
			v := sized(batch.Plain, 10, size)
			const visible = 20
			for range visible {
				b.append(v)
			}
			b.append(transactional(batch.Producer{ID: 1}, 0, 1))
			for range 2 << 20 / size {
				b.append(v)
			}
			for from := range visible * 10 {
				*loaded = 0
				f, err := b.l.Read(int64(from), ReadOptions{Isolation: ReadCommitted})
				if err != nil {
					t.Fatal(err)
				}
				if got, want := len(f.Bytes()), (visible-from/10)*len(v); got != want || *loaded > want+32<<10 {
					t.Fatalf("read from %d loaded %d bytes and returned %d, want %d", from, *loaded, got, want)
				}
				f.Close()
			}
		})
	}
}

// TestRegion_ReadAt checks the rules of io.ReaderAt at the end of a region.
func TestRegion_ReadAt(t *testing.T) {
	b := newBed(t, Config{})
	b.append(plain(3, "x"))
	b.append(plain(1, "y"))
	regions, err := pin(b.l.view.Load().segments, 3)
	if err != nil || len(regions) != 1 {
		t.Fatal(regions, err)
	}
	r := regions[0]
	defer r.Release()
	for _, c := range []struct {
		pos  int64
		size int
		n    int
		err  error
	}{
		{0, int(r.Bytes), int(r.Bytes), nil},
		{0, int(r.Bytes) + 1, int(r.Bytes), io.EOF},
		{r.Bytes - 1, 1, 1, nil},
		{r.Bytes - 1, 2, 1, io.EOF},
		{r.Bytes, 1, 0, io.EOF},
		{r.Bytes + 5, 1, 0, io.EOF},
	} {
		if n, err := r.ReadAt(make([]byte, c.size), c.pos); n != c.n || err != c.err && (c.err != nil || err != io.EOF) {
			t.Errorf("%d bytes at %d: %d, %v, want %d, %v", c.size, c.pos, n, err, c.n, c.err)
		}
	}
	whole, err := io.ReadAll(io.NewSectionReader(r, 0, 1<<20))
	if err != nil || int64(len(whole)) != r.Bytes {
		t.Errorf("%d bytes of %d read, %v", len(whole), r.Bytes, err)
	}
}

// TestLookup_DuringDeletion looks up records while their segments are deleted.
func TestLookup_DuringDeletion(t *testing.T) {
	b := newBed(t, Config{SegmentBytes: 1400, Delete: true, Durability: DurabilityOS})
	b.o.Events = nil
	b.reopen()
	var group sync.WaitGroup
	stop := make(chan struct{})
	for range 2 {
		group.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
					lookUp(t, b.l)
				}
			}
		})
	}
	for range 300 {
		for range 10 {
			b.append(plain(3, "0123456789012345678901234567890123456789"))
		}
		if _, err := b.l.DeleteRecords(t.Context(), -1); err != nil {
			t.Fatal(err)
		}
	}
	close(stop)
	group.Wait()
}

func lookUp(t *testing.T, l *Log) {
	if _, err := l.OffsetForTime(epoch2023, ReadUncommitted); err != nil {
		t.Errorf("offset for a time: %v", err)
	}
	if _, err := l.MaxTimestamp(ReadUncommitted); err != nil {
		t.Errorf("greatest timestamp: %v", err)
	}
	if _, err := l.Aborted(0, 1<<40); err != nil {
		t.Errorf("aborted: %v", err)
	}
}
