package buffer

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/oncelog/oncelog/internal/vfs"
)

// stream is the content of a segment, made before the test writes it.
type stream struct {
	bytes []byte
	ends  []int64 // end positions of its batches
}

func newStream(size int) stream {
	r := rand.New(rand.NewPCG(1, 2))
	var s stream
	for offset := int64(0); len(s.bytes) < size; offset++ {
		s.bytes = append(s.bytes, newBatch(offset, 61+r.IntN(3000), byte(r.Uint32()))...)
		s.ends = append(s.ends, int64(len(s.bytes)))
	}
	return s
}

// race is an appender, a flusher, a writer and readers that use one buffer.
type race struct {
	t         *testing.T
	buffer    *Buffer
	source    Source
	stream    stream
	queue     chan queued  // to the flusher
	published atomic.Int64 // readers read below this position
	flushed   atomic.Int64 // the writer writes below this position
	done      atomic.Bool
	work      sync.WaitGroup
}

// queued is a batch that waits for the flusher.
type queued struct {
	from, to int64
	data     []byte // the copy in memory; nil: written to the file
}

func (r *race) append() {
	defer close(r.queue)
	pos, random := int64(0), rand.New(rand.NewPCG(3, 4))
	for offset, end := range r.stream.ends {
		b := r.stream.bytes[pos:end]
		if random.IntN(50) == 0 {
			r.buffer.Drop()
		}
		var data []byte
		if random.IntN(20) == 0 {
			r.buffer.Skip()
			if _, err := r.buffer.WriteAt(b, pos); err != nil {
				r.t.Error(err)
			}
		} else {
			r.room(pos, int64(offset), len(b))
			var err error
			if data, err = putAt(r.buffer, b, pos); err != nil {
				r.t.Error(err)
			}
		}
		r.published.Store(end)
		r.queue <- queued{pos, end, data}
		pos = end
	}
}

// room waits until there is room for a batch.
func (r *race) room(pos, offset int64, size int) {
	for r.buffer.Room() < size {
		freed := r.source.Freed().Next()
		if r.buffer.Grow(r.source, pos, offset, size) {
			break
		}
		<-freed // the writer releases what Grow closed
	}
}

// flush compares each batch in memory before the writer may write it, as the journal reads it.
func (r *race) flush() {
	defer r.done.Store(true)
	for q := range r.queue {
		if q.data != nil && !bytes.Equal(q.data, r.stream.bytes[q.from:q.to]) {
			r.t.Errorf("the copy of [%d, %d) has changed", q.from, q.to)
		}
		r.flushed.Store(q.to)
	}
}

func (r *race) write() {
	for last := false; !last; {
		last = r.done.Load()
		below := r.flushed.Load()
		if _, err := r.buffer.WriteBack(below); err != nil {
			r.t.Error(err)
		}
	}
	_, err := r.buffer.WriteBack(r.published.Load())
	if err != nil {
		r.t.Error(err)
	}
}

func (r *race) read(seed uint64) {
	random := rand.New(rand.NewPCG(seed, 7))
	p := make([]byte, 150<<10)
	for !r.done.Load() {
		end := r.published.Load()
		if end == 0 {
			continue
		}
		pos := random.Int64N(end)
		if random.IntN(2) == 0 {
			pos = max(0, end-random.Int64N(60<<10)-1)
		}
		want := r.stream.bytes[pos:min(end, pos+int64(random.IntN(len(p))))]
		if n, err := r.buffer.ReadAt(p[:len(want)], pos); err != nil || !bytes.Equal(p[:n], want) {
			r.t.Errorf("%d bytes at %d: %d read, %v, or others", len(want), pos, n, err)
			return
		}
	}
}

// TestBuffer_ConcurrentUse reads while batches are put, written back and dropped, and their
// memory is reused.
func TestBuffer_ConcurrentUse(t *testing.T) {
	const size = 512 << 10
	for _, slots := range []bool{false, true} {
		t.Run(fmt.Sprintf("slots=%t", slots), func(t *testing.T) {
			fsys := vfs.NewMem()
			r := &race{t: t, buffer: New(openFile(t, fsys, "segment"), identity(1)), stream: newStream(size)}
			r.source = NewPool(64 << 10)
			if slots {
				r.source = openSlots(t, fsys, SlotsOptions{Bytes: 4<<10 + 2*16<<10, SlotBytes: 16 << 10})
			}
			r.queue = make(chan queued, len(r.stream.ends))
			r.work.Go(r.append)
			r.work.Go(r.flush)
			r.work.Go(r.write)
			for seed := range uint64(3) {
				r.work.Go(func() { r.read(seed) })
			}
			if slots {
				r.work.Go(func() { r.replay(fsys) })
			}
			r.work.Wait()
			got := make([]byte, len(r.stream.bytes))
			if n, err := r.buffer.file.ReadAt(got, 0); err != nil || !bytes.Equal(got[:n], r.stream.bytes) {
				t.Fatalf("the file holds %d bytes, %v, or others", n, err)
			}
			if !r.buffer.Drop() {
				t.Fatal("memory left in a buffer that is written")
			}
			must(t, r.buffer.Close())
		})
	}
}

// replay reads the slots while the process uses them.
func (r *race) replay(fsys vfs.FS) {
	for !r.done.Load() {
		found, err := ReadSlots(fsys, ".", [16]byte{})
		if err != nil {
			r.t.Error(err)
			return
		}
		for _, s := range found {
			if !bytes.Equal(s.Bytes, r.stream.bytes[s.Pos:s.Pos+int64(len(s.Bytes))]) {
				r.t.Errorf("slot with %d batches from %d: other bytes", s.Batches, s.Pos)
			}
		}
	}
}
