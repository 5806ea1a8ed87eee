package reference

import (
	"regexp"
	"strings"
	"testing"
)

const savedResults = `{"setup": "Before.", "caveats": "After.", "columns": ["ours", "theirs", "tuned"],
	"benchmarks": [{"name": "a", "seconds": 1, "steps": [{"commands": ["run"]}]}], "tables": [
	{"title": "A", "page": true, "version": "1", "hardware": "m", "method": "x", "benchmark": "a",
		"columns": ["ours", "theirs"], "sides": ["o", "t"], "ratio": "Ratio", "rows": [
		{"name": "rate", "unit": "/s", "values": [1234567, 81.5], "headline": "higher"},
		{"name": "detail", "unit": "ms", "values": [1, 2], "ratio": [0.5, 0.4, 0.75]}]},
	{"title": "B", "version": "1", "hardware": "n", "method": "y", "columns": ["tuned", "other", "ours"], "rows": [
		{"name": "memory", "unit": "MiB", "values": [200, 7, 50], "headline": "lower"}]}]}`

func TestPage_Ratios(t *testing.T) {
	r, err := ReadResults([]byte(savedResults))
	if err != nil {
		t.Fatal(err)
	}
	const want = `
| Measurement | ours | theirs | Ratio |
|---|--:|--:|--:|
| rate | 1,234,567/s | 81.5/s | – |
| detail | 1 ms | 2 ms | 0.5× (0.4–0.75) |
`
	if got := r.Page(); !strings.Contains(got, want) {
		t.Errorf("got %s\nwant %s", got, want)
	}
}

// TestHeadlines_ColumnsOfSeveralRuns checks that each value lands in the bar of its name.
func TestHeadlines_ColumnsOfSeveralRuns(t *testing.T) {
	r, err := ReadResults([]byte(savedResults))
	if err != nil {
		t.Fatal(err)
	}
	const want = `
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

func TestReadResults_Incomplete(t *testing.T) {
	for _, c := range []struct{ old, new, want string }{
		{`"method": "x"`, `"method": ""`, "needs a version, a method"},
		{`"benchmark": "a"`, `"benchmark": "b"`, "one of the benchmarks"},
		{`["o", "t"]`, `["o"]`, "a side for each column"},
		{`0.4, 0.75`, `0.4`, "a ratio"},
		{`[1, 2]`, `[1]`, "1 values for 2 columns"},
		{`"unit"`, `"units"`, "unknown field"},
	} {
		if _, err := ReadResults([]byte(strings.Replace(savedResults, c.old, c.new, 1))); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("with %s: %v, want %q", c.new, err, c.want)
		}
	}
}

func TestPage_LeavesOutUnmeasuredTables(t *testing.T) {
	table := func(title string, value *float64) Table {
		return Table{Title: title, Page: true, Columns: []string{"a", "b"}, Rows: []Row{{Name: "rate", Values: []*float64{nil, value}}}}
	}
	r := Results{Tables: []Table{table("Planned", nil), table("Measured", new(0.0)), table("Measured", nil)}}
	r.Tables[2].Ratio, r.Tables[2].Rows[0].Ratio = "Ratio", []float64{2}
	if page := r.Page(); strings.Contains(page, "Planned") || strings.Count(page, "## Measured") != 2 {
		t.Errorf("the page is:\n%s", page)
	}
}

func TestPage_StatesEachSetupOnce(t *testing.T) {
	table := func(title, version string, flush float64) Table {
		rows := []Row{{Name: "rate", Values: []*float64{new(1.0)}}}
		return Table{Title: title, Page: true, Version: version, Hardware: "a Z80", FlushMillis: flush, Columns: []string{"a"}, Rows: rows}
	}
	r := Results{Tables: []Table{table("Old", "v1", 9), table("New", "v2", 0.14), table("Also new", "v2", 0.11), table("Further", "v2", 5)}}
	r.Tables[3].Page = false
	page := r.Page()
	for text, want := range map[string]int{
		"the values are from v2, on a Z80, with flushes of 0.11 to 0.14 ms.\n\n## Old": 1,
		"These values are from v1, on a Z80, with flushes of 9 ms.\n\n## New":          1,
		"Z80":     2,
		"Further": 0,
	} {
		if got := strings.Count(page, text); got != want {
			t.Errorf("the page has %q %d times, want %d:\n%s", text, got, want, page)
		}
	}
}

func TestHeadlines_Library(t *testing.T) {
	r, err := ReadResults([]byte(`{"library": "The library.", "setup": "The broker.", "columns": ["ours"], "tables": [
		{"title": "t", "version": "v", "hardware": "h", "method": "m", "columns": ["ours", "theirs"], "rows": [
			{"name": "short name", "unit": "/s", "values": [742000, 5], "library": "Appends"},
			{"name": "rate", "unit": "/s", "values": [1, 2], "headline": "higher"}]}]}`))
	if err != nil {
		t.Fatal(err)
	}
	const want = "The library.\n\n| Measurement | oncelog |\n|---|--:|\n| Appends | 742,000/s |\n\nThe broker.\n"
	if got := r.Headlines(); !strings.Contains(got, want) {
		t.Errorf("got\n%s\nwant it to contain\n%s", got, want)
	}
}
