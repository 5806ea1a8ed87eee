package reference

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
)

// Results is the content of bench/results.json. It has all figures of the benchmark page and of the README,
// further tables that only "make bench-tables" prints, and the commands that measure them.
type Results struct {
	Library    string      `json:"library"`    // the README's paragraph before the library's figures
	Setup      string      `json:"setup"`      // the README's paragraph before the broker's chart
	Caveats    string      `json:"caveats"`    // the README's paragraph after that chart
	Columns    []string    `json:"columns"`    // the bars of that chart
	About      []string    `json:"about"`      // paragraphs at the top of the page
	Benchmarks []Benchmark `json:"benchmarks"` // the most important first
	Tables     []Table     `json:"tables"`
}

// Benchmark is a series of commands that fills one or more tables.
type Benchmark struct {
	Name    string `json:"name"`
	Seconds int    `json:"seconds"` // that it takes on two cores, approximately
	// Modelled is set if the commands use no disk. Their tables then keep the hardware that was entered by hand.
	Modelled bool   `json:"modelled,omitempty"`
	Steps    []Step `json:"steps"`
}

// Step is one command that compares several sides itself, or one command for each side.
type Step struct {
	Label    string   `json:"label,omitempty"` // comes before the names of its figures
	Commands []string `json:"commands"`
	Rounds   int      `json:"rounds,omitempty"` // how often the commands alternate; 0 means once
}

// Table has results that share a method and a machine.
type Table struct {
	Title       string   `json:"title"`
	Page        bool     `json:"page,omitempty"`      // the benchmark page shows the table
	Benchmark   string   `json:"benchmark,omitempty"` // empty if the values are entered by hand
	Version     string   `json:"version"`             // of oncelog
	Hardware    string   `json:"hardware"`
	FlushMillis float64  `json:"flush_ms,omitempty"` // the median time of a flush on that hardware
	Commands    []string `json:"commands,omitempty"` // that measured the values
	Method      string   `json:"method"`
	Columns     []string `json:"columns"`
	// Sides has the benchmark's name for each column, or several names that are separated by "|".
	Sides []string `json:"sides,omitempty"`
	// Ratio is the title of a last column, which divides the first by the second. It is optional.
	Ratio string   `json:"ratio,omitempty"`
	Rows  []Row    `json:"rows"`
	Notes []string `json:"notes,omitempty"`
}

// Row is one figure, with a value for each column of its table. A null value was not measured.
type Row struct {
	Name   string     `json:"name"`
	Figure string     `json:"figure,omitempty"` // the benchmark's name for it
	Unit   string     `json:"unit"`
	Values []*float64 `json:"values"`
	Ratio  []float64  `json:"ratio,omitempty"` // the median of the rounds, and optionally their minimum and maximum
	// Headline is "higher" or "lower" for a row that the README's chart shows, and says which is better.
	Headline string `json:"headline,omitempty"`
	// Library is the name under which the README shows the row's first value among the library's figures.
	Library string `json:"library,omitempty"`
}

// ReadResults decodes and checks saved results.
func ReadResults(text []byte) (*Results, error) {
	var r Results
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&r); err != nil {
		return nil, err
	}
	for i := range r.Tables {
		if err := r.Tables[i].check(r.Benchmarks); err != nil {
			return nil, fmt.Errorf("table %q %w", r.Tables[i].Title, err)
		}
	}
	columns, rows := r.headlines()
	if len(rows) == 0 || len(columns) > len(barColors) {
		return nil, fmt.Errorf("the results need headline rows, with at most %d columns", len(barColors))
	}
	return &r, nil
}

func (t *Table) check(benchmarks []Benchmark) error {
	known := slices.ContainsFunc(benchmarks, func(b Benchmark) bool { return b.Name == t.Benchmark })
	switch {
	case t.Version == "" || t.Method == "" || t.Hardware == "":
		return errors.New("needs a version, a method and its hardware")
	case t.Benchmark != "" && (!known || len(t.Sides) != len(t.Columns)):
		return errors.New("needs one of the benchmarks, and a side for each column")
	case t.Ratio != "" && len(t.Columns) < 2:
		return errors.New("needs two columns for a ratio")
	}
	for _, row := range t.Rows {
		if len(row.Values) != len(t.Columns) {
			return fmt.Errorf("has %d values for %d columns in %q", len(row.Values), len(t.Columns), row.Name)
		}
		if len(row.Ratio) == 2 || len(row.Ratio) > 3 {
			return fmt.Errorf("has a ratio of %d numbers in %q, want 1 or 3", len(row.Ratio), row.Name)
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
