package main

import (
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog/bench"
)

// TestRowsOf compares with the best peer: neither the bare system calls nor a worse peer.
func TestRowsOf(t *testing.T) {
	results := func(ours, bare, pebble, etcd []float64) []bench.Result {
		return []bench.Result{{Side: "oncelog", Samples: ours, P999: []float64{3, 3, 3}}, {Side: "bare pwrite", Samples: bare, P999: []float64{1, 1, 1}},
			{Side: "Pebble's log", Samples: pebble, P999: []float64{6, 2, 2}}, {Side: "etcd's log", Samples: etcd, P999: []float64{9, 9, 9}}}
	}
	rates := results([]float64{100, 300, 200}, []float64{999, 999, 999}, []float64{100, 100, 100}, []float64{50, 50, 300})
	for _, c := range []struct {
		work            work
		row             int
		ratio, best     float64
		measured, peer  string
		metric          bench.Metric
		holds, severalM bool
	}{
		{work{Name: "w", Kind: appends, Goal: 1.5}, 0, 2, 100, "200", "Pebble's log", bench.MetricOps, true, true},
		{work{Name: "w", Kind: appends, Goal: 2.5}, 0, 2, 100, "200", "Pebble's log", bench.MetricOps, false, true},
		{work{Name: "w", Kind: appends, Flush: true, Goal: 2}, 1, 1.5, 2, "3.00", "Pebble's log", bench.MetricP999, false, true},
		{work{Name: "w", Kind: opens, Goal: 1}, 0, 2, 50, "200", "etcd's log", bench.MetricSeconds, false, false},
	} {
		rows := rowsOf(&c.work, rates)
		if (len(rows) == 2) != c.severalM {
			t.Fatalf("%+v: %d rows", c.work, len(rows))
		}
		r := rows[c.row]
		if *r.Ratio != c.ratio || *r.Reference != c.best || count(*r.Measured) != c.measured || r.ReferenceKind != c.peer || *r.Holds != c.holds || r.Metric != c.metric {
			t.Errorf("%+v: ratio %v, reference %v of %s, measured %v, holds %t", c.work, *r.Ratio, *r.Reference, r.ReferenceKind, *r.Measured, *r.Holds)
		}
	}
}

func TestRowsOf_WithoutGoal(t *testing.T) {
	results := []bench.Result{{Side: "oncelog", Samples: []float64{1}}, {Side: "bbolt", Samples: []float64{2}}}
	rows := rowsOf(&work{Kind: appends}, results)
	if len(rows) != 1 || *rows[0].Ratio != 0.5 || rows[0].Goal != "" || rows[0].Holds != nil {
		t.Errorf("want a ratio of 0.5 that is not judged: %+v", rows)
	}
}

func TestCount(t *testing.T) {
	for v, want := range map[float64]string{0: "0", 0.0123: "0.0123", 3.14159: "3.14", 42.42: "42.4", 999: "999", 7700: "7700", 45_500: "45.5 k", 178_000: "178 k", 999_600: "1.00 M", 1_320_000: "1.32 M"} {
		if got := count(v); got != want {
			t.Errorf("%v: %q, want %q", v, got, want)
		}
	}
}

// TestValidate refuses flags without a measurable result.
func TestValidate(t *testing.T) {
	good := settings{rounds: 1, length: time.Second, format: "text"}
	for want, change := range map[string]func(*settings){
		"":                  func(*settings) {},
		"0 rounds":          func(s *settings) { s.rounds = 0 },
		"1 rounds of 0s":    func(s *settings) { s.length = 0 },
		`format "xml"`:      func(s *settings) { s.format = "xml" },
		`no peer "kafka"`:   func(s *settings) { s.peers = []string{"kafka"} },
		`no peer "oncelog"`: func(s *settings) { s.peers = []string{"oncelog"} }, // it is always there
		`no work "write"`:   func(s *settings) { s.only = []string{"flush", "write"} },
		"name one too":      func(s *settings) { s.peers, s.only, s.format = []string{"bare"}, []string{"read"}, "text" },
	} {
		s := good
		change(&s)
		if err := s.validate(); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

// TestEqualRatio leaves out peers that lose what they have not flushed.
func TestEqualRatio(t *testing.T) {
	r := &bench.Report{Results: []bench.Result{
		{Name: "peers/w", Side: "oncelog", Samples: []float64{100}}, {Name: "peers/w", Side: "kfake", Samples: []float64{400}},
		{Name: "peers/w", Side: "bare pwrite", Samples: []float64{900}}, {Name: "peers/w", Side: "bbolt", Samples: []float64{50}}, {Name: "peers/other", Side: "bbolt", Samples: []float64{1}},
	}}
	f := figures{metric: bench.MetricOps, of: samples}
	if got := f.equalRatio(r, &bench.Row{ID: "peers/w"}); got != "2.00" {
		t.Errorf("ratio %s, want 2.00", got)
	}
	if got := f.equalRatio(r, &bench.Row{ID: "peers/none"}); got != "-" {
		t.Errorf("ratio %s without results", got)
	}
}

// TestWriteMarkdown checks a line against a report made by hand.
func TestWriteMarkdown(t *testing.T) {
	w := work{Name: "w", What: "work", Kind: appends, Goal: 1}
	r := &bench.Report{Results: []bench.Result{
		{Side: "oncelog", Samples: []float64{20_000}}, {Side: "bare pwrite", Samples: []float64{50_000}},
		{Side: "kfake", Samples: []float64{40_000}}, {Side: "bbolt", Samples: []float64{1000}},
	}}
	for i := range r.Results {
		r.Results[i].Name, r.Results[i].Metric = "peers/w", bench.MetricOps
	}
	r.Rows = rowsOf(&w, r.Results)
	var out strings.Builder
	if err := writeMarkdown(&out, r); err != nil {
		t.Fatal(err)
	}
	if want := "\n| work | a second | 20.0 k | 40.0 k kfake | 0.500 | 1000 bbolt | 20.0 | 50.0 k |\n"; !strings.Contains(out.String(), want) {
		t.Errorf("%s\nwant %s", out.String(), want)
	}
}

func TestReport_OpensWithHeadlines(t *testing.T) {
	r := &bench.Report{Results: []bench.Result{
		{Side: "oncelog", Samples: []float64{100}}, {Side: "bare pwrite", Samples: []float64{125}}, {Side: "bbolt", Samples: []float64{50}},
	}}
	r.Rows = append(rowsOf(&work{What: "one", Headline: true}, r.Results), rowsOf(&work{What: "two", Bare: true, Headline: true}, r.Results)...)
	r.Rows = append(r.Rows, rowsOf(&work{What: "three"}, r.Results)...)
	var out strings.Builder
	const want = "2.00 × the rate of bbolt: one\n0.800 × the rate of bare pwrite: two\n\n"
	if err := writeTables(&out, r); err != nil || !strings.HasPrefix(out.String(), want) {
		t.Errorf("%v:\n%s", err, &out)
	}
}

// TestWriteTables_WrittenBesideRaw compares with the written appends of a peer, and still shows its raw rate.
func TestWriteTables_WrittenBesideRaw(t *testing.T) {
	r := &bench.Report{Results: []bench.Result{
		{Side: "oncelog", Samples: []float64{300}}, {Side: "kfake", Samples: []float64{800}}, {Side: "kfake" + writtenSuffix, Samples: []float64{200}},
	}}
	for i := range r.Results {
		r.Results[i].Name, r.Results[i].Metric = "peers/w", bench.MetricOps
	}
	r.Rows = rowsOf(&work{Name: "w", What: "work", Kind: appends}, r.Results)
	var out strings.Builder
	err := writeTables(&out, r)
	const want = "a second oncelog kfake* written ratio goal without * work 300 800 200 1.50 1.50"
	if got := strings.Join(strings.Fields(out.String()), " "); err != nil || !strings.Contains(got, want) {
		t.Errorf("%v:\n%s\nwant %s", err, &out, want)
	}
}
