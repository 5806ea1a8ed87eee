package bench

import (
	"bytes"
	"encoding/xml"
	"errors"
	"io"
	"regexp"
	"strings"
	"testing"
	"time"
)

// pageReport returns a report with everything that a page shows. factor multiplies the rates.
func pageReport(factor float64) *Report {
	r := &Report{Started: time.Date(2026, 5, 4, 3, 2, 1, 0, time.UTC), Profile: "quick", Engine: "v1 <script>", Machine: Machine{CPU: "A & B", Cores: 8, FlushP50: 71, FlushP99: 1110}}
	add := func(name, side string, c Config, rate float64, latency *Latency) {
		one := Result{Name: name, Side: side, Config: c, Metric: MetricOps, Latency: latency}
		for i := range 5 {
			rate := rate * factor * (1 + 0.01*float64(i))
			one.Samples, one.Ops, one.Bytes = append(one.Samples, rate), append(one.Ops, int64(rate)), append(one.Bytes, 1)
			one.Seconds, one.Others = append(one.Seconds, 1), append(one.Others, 0.01)
		}
		one.Rounds, one.Measured = 5, spreadOf(one.Samples)
		r.Results = append(r.Results, one)
	}
	latency := &Latency{Count: 1000, P50: 100, P99: 200, P999: 3000, Max: 40_000}
	for i, side := range []string{"oncelog", "bare pwrite", "Pebble's log", "etcd's log", "raft-wal", "Prometheus' log", "NATS JetStream", "tidwall/wal", "bbolt", "kfake"} {
		level := "os"
		if i == 2 {
			level = levelMemory
		}
		for _, size := range []int{100, 1 << 10, 16 << 10} {
			add("peers/append/"+SizeText(int64(size)), side, Config{Workload: Append, Level: level, Writers: 1, RecordBytes: size}, 1e6/float64(size+i), nil)
		}
		for _, writers := range []int{1, 16, 64} {
			add("peers/flush/"+counted(writers, "writer"), side, Config{Workload: Append, Level: "fsync", Writers: writers, RecordBytes: 1 << 10, Timed: true}, 5000*float64(writers), latency)
		}
	}
	one, two, yes, no := 1.0, 2.0, true, false
	spread := &Spread{Median: 0.5, Min: 0.4, Max: 0.6}
	r.Rows = []Row{
		{ID: "P3/1KiB", What: "append", Metric: MetricP50, Measured: &one, Reference: &two, ReferenceKind: "raw flush", Ratio: &spread.Median, Spread: spread, Goal: "≤ 1.15 × raw flush", Holds: &yes},
		{ID: "P4/a", What: "appends", Metric: MetricOps, Measured: &one, Reference: &two, ReferenceKind: "raw group commit", Ratio: &spread.Median, Spread: spread, Goal: "≥ 0.8 × raw group commit", Holds: &no},
		{ID: "P4/b", What: "more appends", Metric: MetricOps, Measured: &one, Goal: "≥ 2", Disturbed: true},
		{ID: "P4/c", What: "never measured", Metric: MetricOps, Goal: "≥ 2", Interrupted: true},
	}
	return r
}

func pageOf(t *testing.T, p *Page) []byte {
	t.Helper()
	var b bytes.Buffer
	if err := p.WriteHTML(&b); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// TestPage_Structure checks that a page is complete, well-formed, and needs nothing else.
func TestPage_Structure(t *testing.T) {
	page := pageOf(t, &Page{Report: pageReport(1), Peers: pageReport(1)})
	d := xml.NewDecoder(bytes.NewReader(page))
	d.Strict, d.AutoClose, d.Entity = false, xml.HTMLAutoClose, xml.HTMLEntity
	charts := 0
	for {
		token, err := d.Token()
		if errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
		if e, ok := token.(xml.StartElement); ok {
			if e.Name.Local == "script" || e.Name.Local == "link" || e.Name.Local == "img" {
				t.Errorf("<%s>", e.Name.Local)
			}
			for _, a := range e.Attr {
				if a.Name.Local == "role" && a.Value == "img" {
					charts++
				}
			}
		}
	}
	if found := regexp.MustCompile(`https?:|src=|href=|url\(|@import|NaN|Inf`).Find(page); found != nil {
		t.Errorf("the page has %q", found)
	}
	if charts != 2 {
		t.Errorf("%d charts, want one of sizes and one of writers", charts)
	}
	for _, want := range []string{"A &amp; B, 8 cores", "v1 &lt;script&gt;", "71.0 µs (p50), 1.11 ms (p99)", "1 goal reached, 1 missed, 1 not judged.", "✓ reached", "✗ missed", "? busy",
		"appends with fsync durability, one writer", "Pebble&#39;s log (memory)", "3.00 ms", "≤ 1.15 ×<"} {
		if !bytes.Contains(page, []byte(want)) {
			t.Errorf("no %q", want)
		}
	}
}

// TestPage_Headlines opens with how many times better oncelog is, whichever way a metric points.
func TestPage_Headlines(t *testing.T) {
	logs, brokers := pageReport(1), pageReport(1)
	logs.Profile, logs.Rows[0].Headline = "peers", true                                         // half the time
	brokers.Profile, brokers.Rows[1].Headline, brokers.Rows[3].Headline = "brokers", true, true // half the rate; not measured
	page := string(pageOf(t, &Page{Report: logs, Brokers: brokers}))
	rest := page
	for _, want := range []string{`<b class="yes">2.00 ×</b> as good as raw flush<p>append, p50</p>`, `<b class="no">0.5 ×</b> the rate of`,
		"The machine", "<h2>Compared with other logs</h2>", "<h2>Compared with other brokers</h2>"} {
		var found bool
		if _, rest, found = strings.Cut(rest, want); !found {
			t.Fatalf("no %q, or not in this order", want)
		}
	}
	if n := strings.Count(page, " ×</b>"); n != 2 {
		t.Errorf("%d headlines, want 2", n)
	}
}

// TestPage_Compare shows what differs by more than the noise apart from the rest.
func TestPage_Compare(t *testing.T) {
	before, after := pageReport(1), pageReport(1)
	for i, v := range after.Results[0].Samples {
		after.Results[0].Samples[i] = 1.5 * v
	}
	page := string(pageOf(t, &Page{Report: after, Before: before}))
	changed, rest, ok := strings.Cut(page, "59 results that do not")
	if !ok || strings.Count(changed, "▲ better") != 1 || !strings.Contains(changed, "&#43;50.0 %") || strings.Count(rest, "= within the noise") != 59 {
		t.Errorf("%d better, %d within the noise", strings.Count(changed, "▲ better"), strings.Count(rest, "= within the noise"))
	}
	before.Machine.CPU = "another"
	if page := string(pageOf(t, &Page{Report: after, Before: before})); !strings.Contains(page, "The machines differ in CPU: another in A") ||
		!strings.Contains(page, "A and B are separate runs") {
		t.Error("the page does not say how the runs differ")
	}
	before.Profile = ServerProfile
	if err := (&Page{Report: after, Before: before}).WriteHTML(io.Discard); !errors.Is(err, ErrNotComparable) {
		t.Errorf("results of the engine and of a broker: %v", err)
	}
}

// TestPage_CompareUnknown checks that the page says "Nothing." only if that is known of all results.
func TestPage_CompareUnknown(t *testing.T) {
	steady, more := reportOf(100, 101, 102), reportOf(100, 101, 102)
	more.Results = append(more.Results, Result{Name: "read", Side: "engine"})
	for want, pair := range map[string][2]*Report{
		">Nothing.":                 {steady, steady},
		"? too few rounds":          {steady, reportOf(300)},
		"? too noisy":               {steady, reportOf(50, 300, 900)},
		"Only in B: read (oncelog)": {steady, more},
	} {
		page := string(pageOf(t, &Page{Before: pair[0], Report: pair[1]}))
		if !strings.Contains(page, want) || strings.Contains(page, ">Nothing.") != (want == ">Nothing.") {
			t.Errorf("the page lacks %q, or says that nothing differs", want)
		}
		if strings.HasPrefix(want, "?") && strings.Contains(page, "results that do not") {
			t.Errorf("%s: the result is listed among those that do not differ", want)
		}
	}
	page := pageOf(t, &Page{Before: runOf(t, 1000, Config{}), Report: runOf(t, 1000, Config{Call: CallDraft})})
	if !bytes.Contains(page, []byte("option call: default in A, draft in B")) {
		t.Error("the page does not name the option")
	}
}

// TestPage_ForUsers checks the share, the mark for noise, and that goals can be left out.
func TestPage_ForUsers(t *testing.T) {
	r := pageReport(1)
	r.Rows[0].Share, r.Rows[0].Noisy = new(0.42), true
	r.Rows[0].Metric, r.Rows[0].MeasuredRange = MetricMBps, &Spread{Min: 123, Max: 456}
	page := string(pageOf(t, &Page{Report: r, WithoutGoals: true}))
	if !strings.Contains(page, ">42 %<") || !strings.Contains(page, ">123 MB/s to 456 MB/s<") || strings.Count(page, ">noisy<") != 1 {
		t.Error("the page lacks the share, the range or the one noisy row")
	}
	if found := regexp.MustCompile(`goal|missed|reached|≥|in turn|at level`).FindString(page); found != "" {
		t.Errorf("the page has %q", found)
	}
}

// TestPage_SerialTimeIsNoRate checks that the flusher's serial time is not drawn as a throughput.
func TestPage_SerialTimeIsNoRate(t *testing.T) {
	results := pageReport(1).Results
	for i := range results {
		if results[i].Side == "bbolt" {
			results[i].Side, results[i].Metric = "flusher", unitSerial
		}
	}
	for _, c := range chartsOf(results) {
		for _, line := range c.lines {
			if line.name == "flusher" {
				t.Errorf("%q has a line for the flusher", c.Title)
			}
		}
	}
}

func TestPage_OpensWithMainFigures(t *testing.T) {
	r := &Report{Rows: []Row{
		{ID: "P4/64x1", Metric: MetricOps, Measured: new(90_000.0), Noisy: true, MeasuredRange: &Spread{Min: 50_000, Max: 95_000}},
		{ID: "P6/1KiB", Metric: MetricMBps, Interrupted: true},
		{ID: "bulk/256KiB", Metric: MetricMBps, Measured: new(741.0), Reference: new(931.0)},
	}}
	top, _, _ := strings.Cut(string(pageOf(t, &Page{Report: r})), "<h3>The machine")
	for _, want := range []string{"<b>741 MB/s</b> large batches", "931 MB/s", "<b>90,000/s</b>", "Noisy: 50,000/s to 95,000/s"} {
		if !strings.Contains(top, want) {
			t.Errorf("the top of the page lacks %q", want)
		}
	}
	if n := strings.Count(top, "<b>"); n != 2 {
		t.Errorf("the page opens with %d figures, want 2", n)
	}
}
