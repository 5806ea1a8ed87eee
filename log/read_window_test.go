package log

import (
	"fmt"
	"strings"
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
