package buffer

import (
	"fmt"
	"math"
	"path/filepath"
	"testing"

	"github.com/oncelog/oncelog/internal/vfs"
)

// BenchmarkPut compares Put with a bare copy into the same memory.
func BenchmarkPut(b *testing.B) {
	for _, size := range []int{100, 1 << 10, 16 << 10} {
		batch := newBatch(0, size, 1)
		for name, source := range sources(b) {
			b.Run(fmt.Sprintf("into=%s/size=%d", name, size), func(b *testing.B) {
				b.ReportAllocs()
				b.SetBytes(int64(size))
				buffer, pos := New(quiet{}, identity(1)), int64(0)
				defer buffer.Forget()
				for b.Loop() {
					if buffer.Room() < size {
						buffer.Forget()
						buffer.recent = ChunkBytesMax
						buffer.Grow(source, pos, 0, size)
					}
					putAt(buffer, batch, pos)
					pos += int64(size)
				}
			})
			b.Run(fmt.Sprintf("into=%s/size=%d/bare=copy", name, size), func(b *testing.B) {
				b.ReportAllocs()
				b.SetBytes(int64(size))
				c := source.Take(identity(1), 0, 0, size, ChunkBytesMax)
				defer c.drop()
				pos := 0
				for b.Loop() {
					if pos+size > len(c.mem) {
						pos = 0
					}
					pos += copy(c.mem[pos:], batch)
				}
			})
		}
	}
}

// sources returns a pool, and slots in a file of the machine.
func sources(b *testing.B) map[string]Source {
	slots, err := OpenSlots(vfs.Machine(), b.TempDir(), SlotsOptions{Bytes: 8 << 20})
	must(b, err)
	b.Cleanup(func() { must(b, slots.Close(false)) })
	return map[string]Source{"pool": NewPool(8 << 20), "slot": slots}
}

// BenchmarkReadAt reads from memory, as a consumer at the end of a log does.
func BenchmarkReadAt(b *testing.B) {
	for _, size := range []int{1 << 10, 64 << 10, 1 << 20} {
		b.Run(fmt.Sprintf("size=%d", size), func(b *testing.B) {
			b.ReportAllocs()
			b.SetBytes(int64(size))
			buffer := New(quiet{}, identity(1))
			fill(b, buffer, NewPool(8<<20), 2<<20, 1000)
			p := make([]byte, size)
			for b.Loop() {
				if _, err := buffer.ReadAt(p, 4321); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// BenchmarkWriteBack writes 1 MiB into a preallocated file of the machine.
func BenchmarkWriteBack(b *testing.B) {
	for name, source := range sources(b) {
		b.Run("from="+name, func(b *testing.B) {
			const size = 1000 << 10
			file := openFile(b, vfs.Machine(), filepath.Join(b.TempDir(), "segment"))
			_, err := file.WriteAt(make([]byte, 64<<20), 0)
			must(b, err)
			buffer, pos, batch := New(file, identity(1)), int64(0), newBatch(0, 100<<10, 1)
			b.ReportAllocs()
			b.SetBytes(size)
			for b.Loop() {
				b.StopTimer()
				if pos+size > 64<<20 {
					pos = 0
				}
				buffer.recent = ChunkBytesMax
				buffer.Grow(source, pos, 0, len(batch))
				for end := pos + size; pos < end; pos += int64(len(batch)) {
					putAt(buffer, batch, pos)
				}
				b.StartTimer()
				if _, err := buffer.WriteBack(math.MaxInt64); err != nil {
					b.Fatal(err)
				}
				b.StopTimer()
				buffer.Drop()
				b.StartTimer()
			}
			must(b, buffer.Close())
		})
	}
}

// BenchmarkReadSlots reads a file whose slots are all full, as recovery does after the end of
// the process.
func BenchmarkReadSlots(b *testing.B) {
	dir, fsys := b.TempDir(), vfs.Machine()
	slots, err := OpenSlots(fsys, dir, SlotsOptions{Bytes: 16 << 20})
	must(b, err)
	buffer := New(quiet{}, identity(1))
	fill(b, buffer, slots, 14<<20, 1000)
	b.SetBytes(14 << 20)
	for b.Loop() {
		if _, err := ReadSlots(fsys, dir, [16]byte{}); err != nil {
			b.Fatal(err)
		}
	}
	buffer.Forget()
	must(b, slots.Close(false))
}
