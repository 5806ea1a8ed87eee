package units

import (
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"
)

func TestIsMissing_Values(t *testing.T) {
	const day, age = 24 * time.Hour, "TopicConfig.RetentionAge"
	for _, meant := range []time.Duration{time.Minute, 5 * time.Minute, time.Hour, 12 * time.Hour, day, 7 * day, 30 * day, 365 * day} {
		for _, unit := range []time.Duration{time.Second, time.Millisecond} {
			if !isMissing(age, meant/unit) {
				t.Errorf("%v as a number of %v passes", meant, unit)
			}
		}
	}
	for _, d := range []time.Duration{math.MinInt64, -1, 0, time.Nanosecond, 1500 * time.Microsecond, time.Second / 3, time.Hour / 7, math.MaxInt64} {
		if isMissing(age, d) {
			t.Errorf("%v is refused", d)
		}
	}
	for n := time.Duration(1); n <= 400; n++ {
		for _, unit := range []time.Duration{time.Millisecond, 50 * time.Millisecond, time.Second, time.Minute, time.Hour, day} {
			if isMissing(age, n*unit) {
				t.Errorf("%v is refused", n*unit)
			}
		}
		if isMissing("ProducerOptions.Linger", n*time.Microsecond) || !isMissing("ProducerOptions.Linger", n+1) {
			t.Errorf("a linger of %d microseconds must pass, and one of %d nanoseconds must not", n, n+1)
		}
	}
}

func TestIsMissing_ComputedValues(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 20_000 {
		for _, unit := range []time.Duration{time.Nanosecond, time.Microsecond, time.Millisecond} {
			jitter := time.Duration(random.Int64N(int64(time.Minute))).Truncate(unit)
			if d := time.Second + jitter; isMissing("PoolOptions.JobTimeout", d) {
				t.Fatalf("a timeout of %v is refused", d)
			}
			if d := time.Hour + jitter; isMissing("TopicConfig.RetentionAge", d) {
				t.Fatalf("an age of %v is refused", d)
			}
		}
	}
}

func TestWaits_RestOfDeadline(t *testing.T) {
	const name = "FetchOptions.WaitMax"
	var w Waits
	for _, d := range []time.Duration{-1, 0, 1, 200 * time.Microsecond, 432 * time.Millisecond} {
		if err := w.Check(name, d); err != nil || w.Check(name, 500) == nil {
			t.Errorf("%v: got %v, want that it passes and that 500 is refused afterwards", d, err)
		}
	}
	for left := 3*time.Microsecond + 1; left > 0; left-- {
		if err := w.Check(name, left); err != nil {
			t.Fatal(err)
		}
	}
}

func TestCheck_NestedOptions(t *testing.T) {
	type InnerOptions struct{ Age, hidden time.Duration }
	type Options struct {
		Count        int64
		Inner, Store InnerOptions
		List         []*InnerOptions
	}
	wrong := InnerOptions{Age: 300, hidden: 300}
	o := Options{300, wrong, wrong, []*InnerOptions{nil, &wrong}}
	if err := Check(o); err == nil || !strings.Contains(err.Error(), "Options.Inner.Age is 300, which means 300ns") {
		t.Errorf("got %v", err)
	}
	if err := Check(o, Options{Inner: wrong}); err == nil || !strings.Contains(err.Error(), "Options.List[1].Age") {
		t.Errorf("with one recorded value: got %v", err)
	}
	if err := Check(o, Options{Inner: wrong}, Options{List: o.List}); err != nil {
		t.Errorf("with both values recorded: got %v", err)
	}
}
