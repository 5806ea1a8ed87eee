package batch

import (
	"errors"
	"math/rand/v2"
	"runtime"
	"testing"
)

// allowance is a Budget of so many bytes.
type allowance struct{ left int }

var errSpent = errors.New("the budget is spent")

func (a *allowance) Take(bytes int) error {
	if a.left -= bytes; a.left < 0 {
		return errSpent
	}
	return nil
}

// TestRecompress_Budget: the budget is asked for what is allocated, also for records that no codec shortens.
func TestRecompress_Budget(t *testing.T) {
	const size, plenty = 9 << 20, 1 << 30 // larger than the buffers of pools
	value := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value)
	var w Builder
	w.Reset(nil, BuilderOptions{Producer: NoProducer, Codec: CodecSnappy})
	w.Add(1, nil, value)
	b, err := w.Finish()
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []Codec{CodecNone, CodecGzip, CodecLZ4} {
		budget := &allowance{plenty}
		r := Rules{SizeMax: 2 * size, Budget: budget}
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		made, err := r.Recompress(b, c, 0)
		runtime.ReadMemStats(&after)
		if used, taken := int(after.TotalAlloc-before.TotalAlloc), plenty-budget.left; err != nil || used > taken+size/8 {
			t.Fatalf("%v: %d bytes allocated, %d taken, %v", c, used, taken, err)
		}
		if _, err := r.Validate(made); err != nil || made.Codec() != c {
			t.Errorf("%v: %v, %v", c, made.Codec(), err)
		}
		budget.left = size + size/2
		if _, err := r.Recompress(b, c, 0); !errors.Is(err, errSpent) {
			t.Errorf("%v with a small budget: %v", c, err)
		}
	}
}
