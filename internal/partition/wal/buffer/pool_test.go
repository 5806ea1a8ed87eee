package buffer

import (
	"strconv"
	"testing"

	"github.com/oncelog/oncelog/internal/vfs"
)

func TestPool_Limit(t *testing.T) {
	p := NewPool(1<<20 + 18<<10)
	var taken []*Chunk
	sizes := map[int]int{}
	for {
		c := p.Take(identity(1), 0, 0, 100, ChunkBytesMax)
		if c == nil {
			break
		}
		sizes[c.size]++
		taken = append(taken, c)
	}
	if sizes[1<<20] != 1 || sizes[16<<10] != 1 || len(sizes) != 2 {
		t.Errorf("chunks by size: %v", sizes)
	}
	if s := p.Stats(); s.InUse != 1<<20+16<<10 || s.Held != s.InUse || s.Refused != 1 {
		t.Errorf("%+v", s)
	}
	freed := p.Freed().Next()
	select {
	case <-freed:
		t.Fatal("room without a chunk given back")
	default:
	}
	for _, c := range taken {
		c.drop()
	}
	<-freed
	// Memory that is kept for reuse is released for other sizes.
	for range 4 {
		if p.Take(identity(1), 0, 0, 200<<10, 0) == nil {
			t.Fatal("memory that is kept is not given for another size")
		}
	}
	if s := p.Stats(); s.InUse != 1<<20 || s.Held > s.Limit {
		t.Errorf("%+v", s)
	}
}

func TestPool_Sizes(t *testing.T) {
	for _, c := range []struct{ limit, size, hint, want int }{
		{8 << 20, 1, 0, 4 << 10},
		{8 << 20, 4<<10 + 1, 0, 16 << 10},
		{8 << 20, 16 << 10, 0, 16 << 10},
		{8 << 20, 16<<10 + 1, 0, 64 << 10},
		{8 << 20, 100, 65 << 10, 256 << 10},
		{8 << 20, 100, 8 << 20, 1 << 20},
		{8 << 20, 1 << 20, 0, 1 << 20},
		{8 << 20, 1<<20 + 1, 0, 0},
		{100 << 10, 100, 8 << 20, 64 << 10},
		{100 << 10, 65 << 10, 8 << 20, 0},
		{3 << 10, 100, 0, 0},
	} {
		got := 0
		p := NewPool(int64(c.limit))
		if chunk := p.Take(identity(1), 0, 0, c.size, c.hint); chunk != nil {
			got = chunk.size
		}
		if got != c.want || (got > 0) != (c.size <= p.ChunkMax()) {
			t.Errorf("limit %d, size %d, hint %d: chunk of %d bytes, want %d", c.limit, c.size, c.hint, got, c.want)
		}
	}
}

// TestPool_ChunkSizes: a busy buffer gets larger chunks, and small ones again after it was
// idle.
func TestPool_ChunkSizes(t *testing.T) {
	p := NewPool(8 << 20)
	buffer := New(openFile(t, vfs.NewMem(), "segment"), identity(1))
	fill(t, buffer, p, 3<<20, 1000)
	list := buffer.chunks.load()
	if first, last := list[0].size, list[len(list)-1].size; first != ChunkBytesMin || last != ChunkBytesMax {
		t.Errorf("first chunk of %d bytes, last of %d", first, last)
	}
	_, err := buffer.WriteBack(1 << 30)
	must(t, err)
	buffer.Drop()
	pos, _ := buffer.Size()
	buffer.Grow(p, pos, 0, 100)
	if got := buffer.MemoryBytes(); got != ChunkBytesMin {
		t.Errorf("%d bytes after it was idle", got)
	}
}

// TestPool_ManySlowBuffers spreads batches evenly over buffers that are never idle. They are written back whenever
// half of the pool's size was appended, as by the checkpoints of a journal with the same size.
func TestPool_ManySlowBuffers(t *testing.T) {
	const limit, partitions, size, checkpoints = 4 << 20, 64, 1100, 6
	p, fsys := NewPool(limit), vfs.NewMem()
	buffers := make([]*Buffer, partitions)
	for i := range buffers {
		buffers[i] = New(openFile(t, fsys, strconv.Itoa(i)), identity(int32(i)))
	}
	b, pos := newBatch(0, size, 1), int64(0)
	for checkpoint := range checkpoints {
		for range limit / 2 / partitions / size {
			for _, buffer := range buffers {
				if !buffer.Reserve(p, pos, 0, size) {
					t.Fatalf("no memory before checkpoint %d: %+v", checkpoint, p.Stats())
				}
				putAt(buffer, b, pos)
			}
			pos += size
		}
		var used int64
		for _, buffer := range buffers {
			_, err := buffer.WriteBack(pos)
			must(t, err)
			used += buffer.MemoryBytes()
		}
		if s := p.Stats(); s.InUse != used || s.Held > limit {
			t.Fatalf("the buffers have %d bytes, and the pool %+v", used, s)
		}
	}
}

func TestPool_CrowdedByOneBacklog(t *testing.T) {
	buffer := New(openFile(t, vfs.NewMem(), "segment"), identity(1))
	fill(t, buffer, NewPool(4<<20), 3<<20, 500)
	if n := len(buffer.chunks.load()); n > 20 {
		t.Errorf("a backlog of 3 MiB has %d chunks", n)
	}
}
