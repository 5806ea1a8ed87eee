package bench

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog/batch"
)

func TestSumUp_Elapsed(t *testing.T) {
	ran := func(from, to, active int64) worker {
		return worker{ops: 1, began: time.Unix(from, 0), ended: time.Unix(to, 0), active: time.Duration(active) * time.Second}
	}
	for name, c := range map[string]struct {
		workers []worker
		want    time.Duration
	}{
		"alone":             {[]worker{ran(1, 11, 7)}, 7 * time.Second},
		"side by side":      {[]worker{ran(0, 10, 7), ran(0, 10, 8)}, 8 * time.Second},
		"one after another": {[]worker{ran(10, 20, 10), ran(0, 10, 10), ran(20, 30, 10)}, 30 * time.Second},
		"one ends early":    {[]worker{ran(0, 1, 1), ran(0, 10, 10)}, 10 * time.Second},
	} {
		if got := sumUp(c.workers).elapsed; got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

// slowSink takes a millisecond for each append.
type slowSink struct{ sink }

func (slowSink) append(context.Context, writer, batch.Batch) error {
	time.Sleep(time.Millisecond)
	return nil
}

func TestOpenLoop_End(t *testing.T) {
	run := func(c Config, length time.Duration) sample {
		c.Workload, c.Rate = Append, 1e6
		c = c.withDefaults()
		s, err := newLoad(&c, "test", slowSink{}).run(t.Context(), length)
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	if s := run(Config{}, time.Millisecond); s.ops > 2 {
		t.Errorf("a round of 1 ms has %d appends of 1 ms each", s.ops)
	}
	if s := run(Config{Bytes: 1}, time.Hour); s.elapsed >= time.Hour {
		t.Errorf("a round that ended at its bytes counts as %v", s.elapsed)
	}
}

func TestWhat_RateWithoutExponent(t *testing.T) {
	r := Result{Name: "append/rate=1e+06", Config: Config{Workload: Append, Rate: 1e6}}
	if got := r.What(); !strings.Contains(got, "1000000 per second") {
		t.Error(got)
	}
}
