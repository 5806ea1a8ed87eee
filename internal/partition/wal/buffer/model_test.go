package buffer

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/oncelog/oncelog/internal/vfs"
)

// testBed is a buffer, and a plain slice of what must be read from it.
type testBed struct {
	t      *testing.T
	r      *rand.Rand
	fsys   *vfs.Mem
	file   vfs.File // under the buffer, to check what was written
	buffer *Buffer
	source Source
	slots  *Slots // the source, or nil
	model  []byte // content of the segment
	ends   []int64
	copies []kept // those that are still valid
	synced int64  // the bytes below it must not be written again
}

// kept is the copy that Put returned for a batch.
type kept struct {
	pos  int64
	data []byte
}

func newTestBed(t *testing.T, seed uint64, slots bool) *testBed {
	b := &testBed{t: t, r: rand.New(rand.NewPCG(seed, 0)), fsys: vfs.NewMem(), ends: []int64{0}}
	b.file = openFile(t, b.fsys, "segment")
	b.buffer = New(b.file, identity(1))
	if slots {
		b.slots = openSlots(t, b.fsys, smallSlots)
		b.source = b.slots
	} else {
		b.source = NewPool(96 << 10)
	}
	return b
}

// append puts a batch, or writes it to the file if there is no memory.
func (b *testBed) append() {
	size := 61 + b.r.IntN(3000)
	if b.r.IntN(10) == 0 && b.slots == nil {
		size = 61 + b.r.IntN(60<<10)
	}
	pos := int64(len(b.model))
	batch := newBatch(int64(len(b.ends)-1), size, byte(b.r.Uint32()))
	cut := b.r.IntN(size)
	bufs := [][]byte{batch[:cut], batch[cut:]}
	switch {
	case b.r.IntN(12) > 0 && (b.buffer.Room() >= size || size <= b.source.ChunkMax() && b.buffer.Grow(b.source, pos, int64(len(b.ends)-1), size)):
		data, err := putAt(b.buffer, batch, pos)
		must(b.t, err)
		b.copies = append(b.copies, kept{pos, data})
	default:
		b.buffer.Skip()
		if _, err := b.buffer.WriteVAt(bufs, pos); err != nil {
			b.t.Fatal(err)
		}
	}
	b.model = append(b.model, batch...)
	b.ends = append(b.ends, int64(len(b.model)))
}

func (b *testBed) readAt() {
	pos := b.r.IntN(len(b.model) + 1)
	p := make([]byte, b.r.IntN(200<<10))
	n, err := b.buffer.ReadAt(p, int64(pos))
	want := b.model[pos:min(len(b.model), pos+len(p))]
	if !bytes.Equal(p[:n], want) {
		b.t.Fatalf("read %d bytes at %d: got %d, want %d, or other bytes", len(p), pos, n, len(want))
	}
	if wantErr := n < len(p); wantErr != (err == io.EOF) || err != nil && !wantErr {
		b.t.Fatalf("read %d of %d bytes at %d: %v", n, len(p), pos, err)
	}
}

func (b *testBed) writeBack() {
	below := b.ends[b.r.IntN(len(b.ends))]
	before := b.buffer.Unwritten(below) - b.buffer.Unwritten(min(below, b.synced))
	b.copies = slices.DeleteFunc(b.copies, func(k kept) bool { return k.pos < below })
	n, err := b.buffer.WriteBack(below)
	must(b.t, err)
	after := b.buffer.Unwritten(below)
	switch {
	case before-n != after:
		b.t.Fatalf("%d unwritten, %d written, %d left", before, n, after)
	case after != 0:
		b.t.Fatalf("%d bytes unwritten after WriteBack of all", after)
	}
}

// writeOnce checks that the file has the bytes afterwards, and that the copies stay valid.
func (b *testBed) writeOnce() {
	below := b.ends[b.r.IntN(len(b.ends))]
	must(b.t, b.buffer.WriteOnce(below))
	b.synced = max(b.synced, below)
	got := make([]byte, below)
	if n, err := b.file.ReadAt(got, 0); n < len(got) || !bytes.Equal(got, b.model[:below]) {
		b.t.Fatalf("the file has other bytes below %d: %v", below, err)
	}
	b.checkCopies()
}

func (b *testBed) cut() {
	i := b.r.IntN(len(b.ends))
	pos := b.ends[i]
	b.buffer.Cut(pos)
	b.copies, b.synced = nil, min(b.synced, pos)
	size, err := b.buffer.Size()
	must(b.t, err)
	must(b.t, b.buffer.Truncate(min(size, pos)))
	if b.slots != nil {
		must(b.t, b.slots.Sync())
	}
	b.model, b.ends = b.model[:pos], b.ends[:i+1]
}

// checkCopies compares the copies that Put returned with the model.
func (b *testBed) checkCopies() {
	for _, k := range b.copies {
		if !bytes.Equal(k.data, b.model[k.pos:][:len(k.data)]) {
			b.t.Fatalf("the copy of %d bytes at %d has changed", len(k.data), k.pos)
		}
	}
}

func (b *testBed) step() {
	switch n := b.r.IntN(100); {
	case n < 50:
		b.append()
	case n < 70:
		b.readAt()
	case n < 75:
		b.writeOnce()
	case n < 85:
		b.writeBack()
	case n < 90:
		b.buffer.Drop()
	case n < 95:
		b.checkCopies()
	case n < 98:
		b.cut()
	default:
		b.copies = nil
		_, err := b.buffer.WriteBack(int64(len(b.model)))
		must(b.t, err)
		if !b.buffer.Drop() || b.buffer.MemoryBytes() != 0 {
			b.t.Fatal("memory left after all was written")
		}
		got := make([]byte, len(b.model))
		if n, err := b.file.ReadAt(got, 0); n < len(got) || !bytes.Equal(got, b.model) {
			b.t.Fatalf("the file has other bytes: %v", err)
		}
	}
}

func TestBuffer_Model(t *testing.T) {
	for _, slots := range []bool{false, true} {
		for seed := range uint64(20) {
			t.Run(fmt.Sprintf("slots=%t/seed=%d", slots, seed), func(t *testing.T) {
				b := newTestBed(t, seed, slots)
				for range 600 {
					b.step()
				}
				b.buffer.Forget()
				if p, ok := b.source.(*Pool); ok && p.Stats().InUse != 0 {
					t.Fatalf("%d bytes of the pool are lost", p.Stats().InUse)
				}
				if b.slots != nil && b.slots.Stats().Taken != 0 {
					t.Fatalf("%d slots are lost", b.slots.Stats().Taken)
				}
				must(t, b.buffer.Close())
			})
		}
	}
}

// Unwritten returns the number of bytes below a position that are only in memory.
func (b *Buffer) Unwritten(below int64) int64 {
	var total int64
	for _, c := range b.chunks.load() {
		total += max(0, min(c.end(), below)-c.start-c.written.Load())
	}
	return total
}
