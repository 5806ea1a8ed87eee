package units

import (
	"log/slog"
	"math"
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
			t.Errorf("%v gets a warning", d)
		}
	}
	for n := time.Duration(1); n <= 400; n++ {
		for _, unit := range []time.Duration{time.Millisecond, 50 * time.Millisecond, time.Second, time.Minute, time.Hour, day} {
			if isMissing(age, n*unit) {
				t.Errorf("%v gets a warning", n*unit)
			}
		}
		if isMissing("ProducerOptions.Linger", n*time.Microsecond) || !isMissing("ProducerOptions.Linger", n+1) {
			t.Errorf("a linger of %d microseconds must pass, and one of %d nanoseconds must not", n, n+1)
		}
	}
}

func TestCheck_NestedOptionsOnce(t *testing.T) {
	type InnerOptions struct{ Age, hidden time.Duration }
	type Options struct {
		Count        int64
		Inner, Store InnerOptions
		List         []*InnerOptions
	}
	var out strings.Builder
	var c Checker
	wrong := InnerOptions{Age: 300, hidden: 300}
	for range 2 {
		c.Check(slog.New(slog.NewTextHandler(&out, nil)), Options{300, wrong, wrong, []*InnerOptions{nil, &wrong}})
	}
	got := out.String()
	if strings.Count(got, "\n") != 2 || !strings.Contains(got, "Options.Inner.Age is 300, which means 300ns") || !strings.Contains(got, "Options.List[1].Age") {
		t.Errorf("got the warnings:\n%s", got)
	}
}
