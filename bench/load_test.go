package bench

import (
	"context"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog/batch"
)

func TestSumUp_Elapsed(t *testing.T) {
	ran := func(from, to, paused int64) worker {
		return worker{ops: 1, began: time.Unix(from, 0), ended: time.Unix(to, 0), paused: time.Duration(paused) * time.Second}
	}
	for name, c := range map[string]struct {
		workers []worker
		want    time.Duration
	}{
		"alone":             {[]worker{ran(1, 11, 3)}, 7 * time.Second},
		"side by side":      {[]worker{ran(0, 10, 3), ran(0, 10, 2)}, 8 * time.Second},
		"one after another": {[]worker{ran(10, 20, 0), ran(0, 10, 0), ran(20, 30, 0)}, 30 * time.Second},
		"one ends early":    {[]worker{ran(0, 1, 0), ran(0, 10, 0)}, 10 * time.Second},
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

func (slowSink) drain(context.Context) error {
	time.Sleep(time.Minute)
	return nil
}

// spanSink notes when it gets its first and its last batch.
type spanSink struct {
	sink
	mu          sync.Mutex
	first, last time.Time
}

func (s *spanSink) append(context.Context, writer, batch.Batch) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.last = time.Now()
	if s.first.IsZero() {
		s.first = s.last
	}
	return nil
}

// The writers build batches between their appends, so a round that counts the building spans all appends. That holds
// at any speed.
func TestLoad_CountsBuildingForAnyNumberOfWriters(t *testing.T) {
	for _, c := range []Config{{Writers: 1}, {Writers: 1, Timed: true}, {Writers: 8}} {
		c.Workload, c.Level, c.Bytes = Append, "os", 16*chunkBytes
		c = c.withDefaults()
		to := &spanSink{}
		s, err := newLoad(&c, "test", to).run(t.Context(), time.Hour)
		if span := to.last.Sub(to.first); err != nil || s.elapsed < span {
			t.Errorf("%s: the round counts %v, and its appends span %v: %v", c.name(), s.elapsed, span, err)
		}
	}
}

func TestLoad_OmitsPausesBetweenBursts(t *testing.T) {
	for _, writers := range []int{1, 4} {
		synctest.Test(t, func(t *testing.T) {
			c := Config{Workload: Append, Level: "os", Writers: writers, Burst: 4 << 10, Bytes: 64 << 10}.withDefaults()
			s, err := newLoad(&c, "test", slowSink{}).run(t.Context(), time.Hour)
			if want := time.Duration(s.ops/int64(writers)) * time.Millisecond; err != nil || s.elapsed != want {
				t.Errorf("%d writers: %v, want %v: %v", writers, s.elapsed, want, err)
			}
		})
	}
}

// AppendDraft encodes the records, so its source must not encode them too.
func TestLoad_BuildsOnlyHeadersForDrafts(t *testing.T) {
	c := Config{Workload: Append, Call: CallDraft}.withDefaults()
	s := newLoad(&c, "test", newEngine(&c, "")).sources[0][0]
	if err := s.fill(chunkBytes); err != nil {
		t.Fatal(err)
	}
	s.next() // The first batch is the model.
	if b := s.next(); len(b) != batch.HeaderSize || b.BaseSequence() != 1 || s.sizeOf(b) <= 1<<10 {
		t.Errorf("the second draft has %d bytes, the sequence %d, and counts as %d bytes", len(b), b.BaseSequence(), s.sizeOf(b))
	}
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

func TestSumUp_HasEveryLatencyOfManyWorkers(t *testing.T) {
	const writers, each = 300, 200
	workers := newWorkers(&Config{Writers: writers}, true)
	var all sync.WaitGroup
	for i := range workers {
		all.Go(func() {
			for n := range each {
				workers[i].latency.add(time.Duration(n+1) * 10)
			}
		})
	}
	all.Wait()
	want := Latency{Count: writers * each, P50: 1, P99: 1.98, P999: 2, Max: 2}
	if got := latencyOf(sumUp(workers).latency); *got != want {
		t.Errorf("got %+v, want %+v", *got, want)
	}
}
