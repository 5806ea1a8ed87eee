package producerstate

import (
	"encoding/binary"
	"math/rand/v2"
	"testing"
)

// choices makes the bytes of a fuzzer a source of random numbers.
type choices struct {
	rest  []byte
	done  bool
	words uint64
}

func (c *choices) Uint64() uint64 {
	var word [8]byte
	n := copy(word[:], c.rest)
	c.rest = c.rest[n:]
	c.done = n == 0
	// The random generator rejects some numbers and draws again, so the end of the input
	// must not repeat one forever.
	c.words++
	if c.done {
		return c.words * 0x9e3779b97f4a7c15
	}
	return binary.LittleEndian.Uint64(word[:])
}

// FuzzHistory runs requests that the fuzzer chooses, and compares the table with the
// model. The coverage of an input varies with the order of the model's maps. Run it with
// -fuzzminimizetime=1x, because minimizing would waste time.
func FuzzHistory(f *testing.F) {
	for seed := range uint64(8) {
		r := rand.New(rand.NewPCG(seed, 0))
		b := make([]byte, 0, 4096)
		for len(b) < cap(b) {
			b = binary.LittleEndian.AppendUint64(b, r.Uint64())
		}
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		h := newHistory(0)
		c := &choices{rest: b}
		h.r = rand.New(c)
		h.ids = 6
		for i := 0; !c.done; i++ {
			if err := h.step(); err != nil {
				t.Fatalf("step %d: %v", i, err)
			}
		}
		if err := h.model.compare(h.table); err != nil {
			t.Fatal(err)
		}
	})
}
