package reference

import (
	"regexp"
	"strings"
	"testing"
)

const savedResults = `{"machine": "On {}.", "setup": "Before.", "caveats": "After.", "columns": ["ours", "theirs", "tuned"],
	"benchmarks": [
	{"name": "a", "seconds": 1, "version": "v1", "hardware": "a Z80 (family 1, stepping 2)", "flush_ms": 0.2, "steps": [{"commands": ["run 1", "run 2"]}]},
	{"name": "other", "seconds": 1, "version": "v1", "hardware": "a Z80 (family 1, stepping 2)", "flush_ms": 0.2}], "tables": [
	{"title": "A", "method": "x", "benchmark": "a", "columns": ["ours", "theirs"], "sides": ["o", "t"], "rows": [
		{"name": "rate", "unit": "/s", "values": [1234567, 81.5], "headline": "higher", "command": "run", "lead": "{} a second.",
			"peer": {"name": "Theirs", "workload": "Small appends"}},
		{"name": "raw", "unit": "/s", "values": [5000000, 90]},
		{"name": "detail", "unit": "ms", "values": [1, 2]}]},
	{"title": "B", "method": "y", "benchmark": "a", "columns": ["tuned", "other", "ours"], "sides": ["t", "x", "o"], "ratios": ["Ratio"], "rows": [
		{"name": "memory", "unit": "MiB", "values": [200, 7, 50], "ratios": [[0.5, 0.4, 0.75]], "headline": "lower"}]}]}`

func TestPage_RatiosAndCommands(t *testing.T) {
	r, err := ReadResults([]byte(savedResults))
	if err != nil {
		t.Fatal(err)
	}
	page := r.Page()
	for text, want := range map[string]int{
		"| Measurement | tuned | other | Ratio | ours |":          1,
		"| memory | 200 MiB | 7 MiB | 0.5× (0.4–0.75) | 50 MiB |": 1,
		"All values are from v1.":                                 1,
		"measured on a Z80 (family 1, stepping 2).":               1,
		"comes from another machine":                              0,
		"a disk flush took 0.2 ms.\n\n| Measurement |":            2,
		"```sh\nrun 1\nrun 2\n```":                                1,
		"`make bench-publish ONLY=a`":                             2,
	} {
		if got := strings.Count(page, text); got != want {
			t.Errorf("the page has %q %d times, want %d:\n%s", text, got, want, page)
		}
	}
}

func TestPage_TableFromAnotherMachine(t *testing.T) {
	r, err := ReadResults([]byte(savedResults))
	if err != nil {
		t.Fatal(err)
	}
	other := r.Benchmark("other")
	other.Hardware = "a 6502"
	other.FlushMillis = 9
	r.Tables[1].Benchmark = "other"
	if err := r.CheckPublishable(); err == nil || !strings.Contains(err.Error(), `"memory" was measured on a 6502`) {
		t.Errorf("a row of the README's chart gets %v", err)
	}

	r.Tables[1].Rows[0].Headline = ""
	if err := r.CheckPublishable(); err != nil {
		t.Error(err)
	}
	if section := r.Section(&r.Tables[1]); !strings.Contains(section, "another machine: a 6502.") {
		t.Errorf("the section does not name its machine:\n%s", section)
	}
	if text := r.Headlines(); !strings.Contains(text, "On a Z80, with flushes of 0.2 ms.") {
		t.Errorf("the README does not describe the first machine alone:\n%s", text)
	}
}

func TestMarkdown_JoinsWrittenAndRawColumns(t *testing.T) {
	table := Table{
		Columns: []string{"theirs, written", "theirs, raw"},
		Sides:   []string{"written", "raw"},
		Rows: []Row{
			{Name: "close", Values: []*float64{new(100.0), new(101.0)}},
			{Name: "apart", Values: []*float64{new(100.0), new(150.0)}},
			{Name: "only raw", Values: []*float64{nil, new(2.0)}},
		},
	}
	const want = `
| Measurement | theirs |
|---|--:|
| close | 100 |
| apart | 100 (150) |
| only raw | 2 |
`
	if got := table.Markdown(); got != want {
		t.Errorf("got %s\nwant %s", got, want)
	}
}

func TestPage_NewTableWaitsForItsRun(t *testing.T) {
	r, err := ReadResults([]byte(savedResults))
	if err != nil {
		t.Fatal(err)
	}
	before := r.Page()
	r.Tables = append(r.Tables, Table{Title: "New", Benchmark: "a", Method: "z", Next: &Revision{Rows: []Row{{Name: "rate"}}}})
	if err := r.CheckPublishable(); err != nil || r.Page() != before {
		t.Errorf("got %v, want the page without the new table:\n%s", err, r.Page())
	}
	r.Revise(r.Benchmark("a"))
	if page := r.Page(); !strings.Contains(page, "## New") {
		t.Errorf("after the run, the page lacks the new table:\n%s", page)
	}
}

// TestHeadlines_ColumnsOfSeveralRuns checks that each value lands in the bar of its name.
func TestHeadlines_ColumnsOfSeveralRuns(t *testing.T) {
	r, err := ReadResults([]byte(savedResults))
	if err != nil {
		t.Fatal(err)
	}
	const wantLead = `
1,234,567 a second.

| Workload | oncelog | Compared with |
|---|--:|--:|
| Small appends | **1,234,567/s** | Theirs: 81.5/s |
`
	if got := r.Lead(); got != wantLead {
		t.Errorf("got %s\nwant %s", got, wantLead)
	}
	const want = `
On a Z80, with flushes of 0.2 ms.

| Measurement | Command | ours | theirs |
|---|---|--:|--:|
| rate | ` + "`run`" + ` | 1,234,567/s | 81.5/s |

Before.

![Bar charts of the broker's results](docs/images/benchmarks.svg)

After.
`
	if got := r.Headlines(); got != want {
		t.Errorf("got %s\nwant %s", got, want)
	}
	chart := r.Chart()
	texts := strings.Join(strings.Fields(regexp.MustCompile(`<[^>]*>`).ReplaceAllString(chart, " ")), " ")
	const wantTexts = "rate (higher is better) ours 1,234,567/s theirs 81.5/s tuned – memory (lower is better) ours 50 MiB theirs – tuned 200 MiB"
	if !strings.HasSuffix(texts, wantTexts) {
		t.Errorf("the chart says %q, want %q", texts, wantTexts)
	}
	if !strings.Contains(chart, `width="37" height="14"`) {
		t.Errorf("no bar has a quarter of the full width:\n%s", chart)
	}
}

func TestResults_NotPublishable(t *testing.T) {
	for _, c := range []struct{ old, new, want string }{
		{`"method": "x"`, `"method": ""`, "needs a method"},
		{`"benchmark": "a"`, `"benchmark": "b"`, "one of the benchmarks"},
		{`["o", "t"]`, `["o"]`, "a side for each column"},
		{`"method": "x"`, `"method": "x", "next": {"columns": ["ours"]}`, "each of its next columns"},
		{`[0.5, 0.4, 0.75]`, ``, "0 ratios"},
		{`["Ratio"]`, `["1", "2"]`, "two columns for each ratio"},
		{`[1, 2]`, `[1]`, "1 values for 2 columns"},
		{`"unit"`, `"units"`, "unknown field"},
		{`"v1"`, `"v0"`, "a is from v0"},
		{`[1, 2]`, `[null, null]`, "has not reported"},
		{`[1234567, 81.5]`, `[1234567, null]`, "correct or delete its peer"},
	} {
		r, err := ReadResults([]byte(strings.Replace(savedResults, c.old, c.new, 1)))
		if err == nil {
			err = r.CheckPublishable()
		}
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("with %s: %v, want %q", c.new, err, c.want)
		}
	}
}
