package batch

import (
	"errors"
	"math/rand/v2"
	"runtime"
	"runtime/debug"
	"testing"

	"github.com/oncelog/oncelog/internal/test/sample"
)

// purse is a Budget that counts, and refuses more than max.
type purse struct{ taken, max int }

var errPurse = errors.New("the purse is empty")

func (p *purse) Take(bytes int) error {
	if p.taken+bytes > p.max {
		return errPurse
	}
	p.taken += bytes
	return nil
}

// allocated returns the bytes that do allocates while all pools are empty.
func allocated(do func()) int {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // each processor would fill the pools again
	var before, after runtime.MemStats
	runtime.GC()
	runtime.GC()
	runtime.ReadMemStats(&before)
	do()
	runtime.ReadMemStats(&after)
	return int(after.TotalAlloc - before.TotalAlloc)
}

// TestUnpack_Budget: every codec asks the budget before it allocates, and for not much more.
func TestUnpack_Budget(t *testing.T) {
	sample.Slow(t)
	const tables = 1 << 20 // of a codec
	for _, size := range []int{100_000, 3 << 20, 30 << 20} {
		for c := CodecGzip; c <= CodecZstd; c++ {
			packed, err := Compress(nil, make([]byte, size), c, 1)
			if err != nil {
				t.Fatal(err)
			}
			for _, most := range []int{size / 2, min(2*size, size+2*bufferKeepMax) + tables} {
				p := purse{max: most}
				var b buffer
				took := allocated(func() { b, err = unpack(buffer{}, packed, c, 0, &p) })
				if most < size && !errors.Is(err, errPurse) || most > size && (err != nil || len(b.B) != size) {
					t.Errorf("%v, %d bytes with a budget of %d: %v", c, size, most, err)
				}
				// The smaller buffers from which one has grown are garbage.
				if took > p.taken+min(size, bufferKeepMax)+tables {
					t.Errorf("%v, %d bytes: %d are allocated and %d charged", c, size, took, p.taken)
				}
			}
		}
	}
}

// TestUnpack_LargeInARow: large batches that are read one after the other share one buffer.
func TestUnpack_LargeInARow(t *testing.T) {
	const size = 40 << 20
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	packed := snappyCompress(nil, make([]byte, size))
	took := allocated(func() {
		for range 5 {
			b, err := unpack(buffer{}, packed, CodecSnappy, 0, nil)
			if b.release(); err != nil {
				t.Error(err)
			}
		}
	})
	if took > 3*size {
		t.Errorf("%d MiB are allocated", took>>20)
	}
}

// TestUnpack_GzipMembers: the size at the end of gzip is that of its last member, or any bytes.
func TestUnpack_GzipMembers(t *testing.T) {
	const size = 1 << 20
	first, _ := Compress(nil, make([]byte, size), CodecGzip, 0) // the codec exists
	both, _ := Compress(first[:len(first):len(first)], []byte("x"), CodecGzip, 0)
	for want, packed := range map[int][]byte{size + 1: both, size: append(first, 0, 0, 0, 0)} {
		p := purse{max: 2 * size}
		if b, err := unpack(buffer{}, packed, CodecGzip, 0, &p); err != nil || len(b.B) != want || p.taken < want {
			t.Errorf("%d bytes: %d are charged: %v", want, p.taken, err)
		}
		if _, err := unpack(buffer{}, packed, CodecGzip, want-1, &p); !errors.Is(err, ErrDecompressedTooLarge) {
			t.Errorf("%d bytes with a lower limit: %v", want, err)
		}
	}
}

// TestUnpack_ZstdWindow: the window that a frame states takes no memory.
func TestUnpack_ZstdWindow(t *testing.T) {
	frame := []byte{0x28, 0xb5, 0x2f, 0xfd, 0, 17 << 3, 1<<3 | 1, 0, 0, 'x'} // 128 MiB, and one stored byte
	took := allocated(func() {
		if b, err := unpack(buffer{}, frame, CodecZstd, 0, &purse{max: 1 << 20}); err != nil || string(b.B) != "x" {
			t.Error(err)
		}
	})
	if took > 2<<20 {
		t.Errorf("%d bytes are allocated", took)
	}
}

// TestUnpack_PoolsKeepTheirBuffers goes on until the pools have adapted: to a codec that needs much
// more room than its output, and to rare large batches among small ones.
func TestUnpack_PoolsKeepTheirBuffers(t *testing.T) {
	if sample.IsRace {
		t.Skip("pools drop entries under the race detector")
	}
	large := make([]byte, 300<<10)
	for i := range 64 << 10 {
		large[i] = byte(rand.Uint32())
	}
	for c := CodecGzip; c <= CodecZstd; c++ {
		small, _ := Compress(nil, large[:100], c, 0) // the codec exists
		rare, _ := Compress(nil, large, c, 0)
		round := func() {
			for i := range 5000 {
				src := small
				if i%500 == 0 {
					src = rare
				}
				b, err := unpack(buffer{}, src, c, 0, nil)
				if b.release(); err != nil {
					t.Fatal(err)
				}
			}
		}
		for range 9 {
			round()
		}
		// The measured round begins with empty pools, and has 10 large batches.
		if took := allocated(round); took > 5*len(large) {
			t.Errorf("%v: %d bytes are allocated", c, took)
		}
	}
}
