package buffer

import (
	"math"
	"testing"

	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
)

// quiet is a file that accepts every write, and whose reads change nothing.
type quiet struct{ vfs.File }

func (quiet) WriteAt(p []byte, _ int64) (int, error) { return len(p), nil }
func (quiet) ReadAt(p []byte, _ int64) (int, error)  { return len(p), nil }

func TestBuffer_NoAllocation(t *testing.T) {
	if sample.IsRace {
		t.Skip("the race detector allocates")
	}
	slots := openSlots(t, vfs.NewMem(), SlotsOptions{})
	for name, source := range map[string]Source{"pool": NewPool(8 << 20), "slots": slots} {
		t.Run(name, func(t *testing.T) {
			buffer, p, pos := New(quiet{}, identity(1)), make([]byte, 5000), int64(0)
			b := newBatch(0, 100, 1)
			buffer.Grow(source, 0, 0, 16<<10)
			got := testing.AllocsPerRun(100, func() {
				putAt(buffer, b, pos)
				pos += int64(len(b))
				if _, err := buffer.ReadAt(p[:100], pos-100); err != nil {
					t.Fatal(err)
				}
				if _, err := buffer.WriteBack(math.MaxInt64); err != nil {
					t.Fatal(err)
				}
			})
			if got != 0 {
				t.Errorf("%g allocations for put, read and write back", got)
			}
		})
	}
}

// TestGrow_BatchFillsSlot checks that appends allocate nothing although each of them takes another slot.
func TestGrow_BatchFillsSlot(t *testing.T) {
	if sample.IsRace {
		t.Skip("the race detector allocates")
	}
	const appends = 60
	slots := openSlots(t, vfs.NewMem(), SlotsOptions{Bytes: 16 << 20, Partitions: 100})
	buffer, b := New(quiet{}, identity(1)), newBatch(0, slots.ChunkMax(), 1)
	pos := int64(0)
	put := func() {
		if !buffer.Reserve(slots, pos, 0, len(b)) {
			t.Fatalf("no slot after %d bytes", pos)
		}
		putAt(buffer, b, pos)
		pos += int64(len(b))
	}
	for range appends + 1 { // uses each slot once
		put()
	}
	buffer.Forget()
	if got := testing.AllocsPerRun(appends, put); got != 0 {
		t.Errorf("%g allocations for each append", got)
	}
}
