package reference

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
)

// Results is the content of bench/results.json. It has all figures of the benchmark page and of the README, and the
// commands that measure them.
type Results struct {
	Machine    string      `json:"machine"`           // the README's paragraph before its table; {} stands for the hardware
	Setup      string      `json:"setup"`             // the README's paragraph before the broker's chart
	Caveats    string      `json:"caveats"`           // the README's text after that chart, which says where others are faster
	Columns    []string    `json:"columns"`           // the bars of that chart, in pairs of oncelog and its peer
	About      []string    `json:"about"`             // paragraphs at the top of the page
	Closing    []string    `json:"closing,omitempty"` // headings and paragraphs after the last table
	Benchmarks []Benchmark `json:"benchmarks"`        // the most important first
	Tables     []Table     `json:"tables"`
}

// Benchmark is a series of commands that fills one or more tables.
type Benchmark struct {
	Name    string `json:"name"`
	Seconds int    `json:"seconds"` // that it takes on two cores, approximately
	Steps   []Step `json:"steps"`
	// NextSteps replaces Steps from the next run on. Until then, the page shows the commands that have measured its values.
	NextSteps []Step `json:"next_steps,omitempty"`

	// These describe the run that has measured its tables.
	Version     string  `json:"version"`
	Hardware    string  `json:"hardware"`
	FlushMillis float64 `json:"flush_ms"` // the median time of a flush
}

// Step is one command that compares several sides itself, or one command for each side.
type Step struct {
	Label    string   `json:"label,omitempty"` // set in the second case; it begins the names of the figures
	Commands []string `json:"commands"`
	Rounds   int      `json:"rounds,omitempty"` // how often the commands alternate; 0 means once
}

// Table has results that share a method.
type Table struct {
	Title     string `json:"title"`
	Benchmark string `json:"benchmark"`
	// Conclusion opens the section. It has no figures, but must be checked against those of each new run.
	Conclusion string   `json:"conclusion,omitempty"`
	Method     string   `json:"method"`
	Columns    []string `json:"columns"`
	Sides      []string `json:"sides"` // the benchmark's name for each column
	// Ratios has the titles of further columns. They divide the first column by the second, the third by the fourth,
	// and so on, and each follows its pair.
	Ratios []string `json:"ratios,omitempty"`
	Rows   []Row    `json:"rows"`
	Notes  []string `json:"notes,omitempty"`
	// Next waits for the next run of the benchmark, so that the page never describes values with a newer method than theirs.
	Next *Revision `json:"next,omitempty"`
}

// Revision is a change of a table. Its fields replace those of the table unless they are empty.
type Revision struct {
	Method  string   `json:"method,omitempty"`
	Columns []string `json:"columns,omitempty"`
	Sides   []string `json:"sides,omitempty"`
	Rows    []Row    `json:"rows,omitempty"`
	Notes   []string `json:"notes,omitempty"`
}

// Revise makes the changes that have waited for a run of a benchmark. The caller must then replace all values of its tables.
func (r *Results) Revise(b *Benchmark) {
	if b.NextSteps != nil {
		b.Steps = b.NextSteps
		b.NextSteps = nil
	}
	for i := range r.Tables {
		if t := &r.Tables[i]; t.Benchmark == b.Name && t.Next != nil {
			t.revise()
		}
	}
}

func (t *Table) revise() {
	next := t.Next
	t.Next = nil
	t.Method = cmp.Or(next.Method, t.Method)
	if len(next.Rows) > 0 {
		t.Rows = next.Rows
	}
	if len(next.Columns) > 0 {
		t.Columns = next.Columns
		t.Sides = next.Sides
	}
	if len(next.Notes) > 0 {
		t.Notes = next.Notes
	}
}

// Row is one figure, with a value for each column of its table. A null value was not measured.
type Row struct {
	Name   string     `json:"name"`
	Figure string     `json:"figure"` // the benchmark's name for it
	Unit   string     `json:"unit"`
	Values []*float64 `json:"values"`
	Ratios []*Ratio   `json:"ratios,omitempty"`
	// Headline is "higher" or "lower" for a row that the README's chart shows, and says which is better.
	Headline string `json:"headline,omitempty"`
	// Command is set for a row of the README's table, and measures it. All such rows must have the same columns.
	Command string `json:"command,omitempty"`
	// Lead is a paragraph for the beginning of the README, in which {} stands for the first value.
	Lead string `json:"lead,omitempty"`
	// Peer is set for a row of the table below that paragraph, which shows the first two values.
	Peer *Peer `json:"peer,omitempty"`
}

// Peer describes a row that compares oncelog, in its first value, with another system, in its second.
type Peer struct {
	Name     string `json:"name"`     // of the other system
	Workload string `json:"workload"` // replaces the name of the row, which is clear only in its own table
}

// Ratio has the median, the minimum and the maximum of the ratios of the rounds.
type Ratio [3]float64

// ReadResults decodes and checks saved results.
func ReadResults(text []byte) (*Results, error) {
	var r Results
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&r); err != nil {
		return nil, err
	}
	for i := range r.Tables {
		if err := r.Tables[i].check(r.Benchmark(r.Tables[i].Benchmark)); err != nil {
			return nil, fmt.Errorf("table %q %w", r.Tables[i].Title, err)
		}
	}
	columns, rows := r.headlines()
	if len(rows) == 0 || len(columns) > len(barColors) {
		return nil, fmt.Errorf("the results need headline rows, with at most %d columns", len(barColors))
	}
	return &r, nil
}

func (t *Table) check(b *Benchmark) error {
	switch {
	case t.Method == "":
		return errors.New("needs a method")
	case b == nil || len(t.Sides) != len(t.Columns):
		return errors.New("needs one of the benchmarks, and a side for each column")
	case t.Next != nil && len(t.Next.Sides) != len(t.Next.Columns):
		return errors.New("needs a side for each of its next columns")
	case len(t.Columns) < 2*len(t.Ratios):
		return errors.New("needs two columns for each ratio")
	}
	for _, row := range t.Rows {
		if len(row.Values) != len(t.Columns) {
			return fmt.Errorf("has %d values for %d columns in %q", len(row.Values), len(t.Columns), row.Name)
		}
		if len(row.Ratios) != len(t.Ratios) {
			return fmt.Errorf("has %d ratios in %q, want %d", len(row.Ratios), row.Name, len(t.Ratios))
		}
	}
	return nil
}

// Benchmark returns the benchmark with a name, or nil.
func (r *Results) Benchmark(name string) *Benchmark {
	if i := slices.IndexFunc(r.Benchmarks, func(b Benchmark) bool { return b.Name == name }); i >= 0 {
		return &r.Benchmarks[i]
	}
	return nil
}

// otherHardware returns the machine of a table if it is not that of the first benchmark, and otherwise "".
func (r *Results) otherHardware(t *Table) string {
	if hardware := r.Benchmark(t.Benchmark).Hardware; hardware != r.Benchmarks[0].Hardware {
		return hardware
	}
	return ""
}

// CheckPublishable returns an error unless every row was measured, and all of them on one commit. The rows of the README
// must also come from the machine of the first benchmark, because the README names only that one.
func (r *Results) CheckPublishable() error {
	first := &r.Benchmarks[0]
	for _, b := range r.Benchmarks {
		if b.Version != first.Version {
			return fmt.Errorf("the benchmark %s is from %s, but %s is from %s; run 'make bench-publish' for the older one",
				b.Name, b.Version, first.Name, first.Version)
		}
	}
	for _, t := range r.Tables {
		for _, row := range t.Rows {
			isInReadme := row.Headline != "" || row.Command != "" || row.Lead != "" || row.Peer != nil
			if other := r.otherHardware(&t); isInReadme && other != "" {
				return fmt.Errorf("the README's row %q was measured on %s, but %s on %s; run 'make bench-publish' for the older one",
					row.Name, other, first.Name, first.Hardware)
			}
			if !slices.ContainsFunc(row.Values, func(v *float64) bool { return v != nil }) {
				return fmt.Errorf("the benchmark %s has not reported the figure %q; correct or delete its row", t.Benchmark, row.Figure)
			}
			if row.Peer != nil && (len(row.Values) < 2 || slices.Contains(row.Values[:2], nil)) {
				return fmt.Errorf("the row %q lacks a value for the README's comparison with %s; correct or delete its peer", row.Name, row.Peer.Name)
			}
		}
	}
	return nil
}

// Line breaks inside a row or a step, which are indented by eight spaces.
var (
	breakAtBracket  = regexp.MustCompile(`([\[{])\n {10,}|\n {8,}([\]}])`)
	breakAfterComma = regexp.MustCompile(`\n {10,}`)
)

// Encode returns the results as JSON, with one line for each row and each step.
func (r *Results) Encode() ([]byte, error) {
	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	encoder.SetIndent("", "  ")
	if err := encoder.Encode(r); err != nil {
		return nil, err
	}
	return breakAfterComma.ReplaceAll(breakAtBracket.ReplaceAll(text.Bytes(), []byte("$1$2")), []byte(" ")), nil
}
