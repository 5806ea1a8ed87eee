package bench

import (
	"math"
	"strings"
	"testing"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// Over all rounds together, the p99 would be that of the slow round, which no chart of the rounds shows.
func TestSetLatencies_MedianOfRounds(t *testing.T) {
	var rounds []*hdrhistogram.Histogram
	for _, latency := range []time.Duration{16 * time.Millisecond, 32 * time.Millisecond, 10 * time.Millisecond} {
		h := newHistogram()
		for range 100 {
			record(h, latency)
		}
		rounds = append(rounds, h)
	}
	var r Result
	r.SetLatencies(rounds)
	for i, got := range []float64{r.Latency.P50, r.Latency.P99, r.Latency.P999, r.Percentiles[99], spreadOf(r.P99).Median, r.Latency.Max / 2} {
		if math.Abs(got-16_000) > 20 {
			t.Errorf("figure %d is %v µs, want 16,000", i, got)
		}
	}
	if r.Latency.Count != 300 {
		t.Errorf("%d latencies were counted", r.Latency.Count)
	}
}

func TestPage_SaysThatMemoryIsNotFlushed(t *testing.T) {
	for fileSystem, want := range map[string]bool{"tmpfs": true, "ext4": false} {
		r := reportOf(1, 2, 3)
		r.Machine.FileSystem = fileSystem
		if strings.Contains(string(pageOf(t, &Page{Report: r})), "nothing was flushed") != want {
			t.Errorf("on %s, want a warning: %v", fileSystem, want)
		}
	}
}

func TestReadReport_NamesOfEarlierReleases(t *testing.T) {
	r, err := ReadReport(strings.NewReader(`{"kind":"run","format":1}` + "\n" + `{"kind":"result","name":"append/level=os/size=1KiB"}`))
	if err != nil || r.Results[0].Name != "append/durability=os/size=1KiB" {
		t.Errorf("got %+v, %v", r, err)
	}
}
