package reference

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Results are saved benchmark results. They have all figures of the benchmark page, of the
// README's table and of its chart.
type Results struct {
	Setup    string            `json:"setup"`    // the README's paragraph before its table
	Caveats  string            `json:"caveats"`  // the README's paragraph after its table
	About    []string          `json:"about"`    // paragraphs at the top of the page
	Machines map[string]string `json:"machines"` // descriptions of hardware, by name
	Runs     []Run             `json:"runs"`
}

// Run is one table of results that share a method and a machine.
type Run struct {
	Title   string   `json:"title"`
	Version string   `json:"version"` // of oncelog
	Machine string   `json:"machine"`
	Command string   `json:"command"` // "": the program is not in the repository
	Method  string   `json:"method"`
	Columns []string `json:"columns"`
	Rows    []Row    `json:"rows"`
	Notes   []string `json:"notes"`
}

// Row is one figure, with a value for each column of its run. A null value was not measured.
type Row struct {
	Name   string     `json:"name"`
	Unit   string     `json:"unit"`
	Values []*float64 `json:"values"`
	// Headline is "higher" or "lower" for a row that the README shows, and says which is better.
	Headline string `json:"headline"`
}

// ReadResults decodes and checks saved results.
func ReadResults(text []byte) (*Results, error) {
	var r Results
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&r); err != nil {
		return nil, err
	}
	for _, run := range r.Runs {
		if run.Version == "" || run.Method == "" || r.Machines[run.Machine] == "" {
			return nil, fmt.Errorf("%q needs a version, a method and one of the machines", run.Title)
		}
		for _, row := range run.Rows {
			if len(row.Values) != len(run.Columns) {
				return nil, fmt.Errorf("%q of %q has %d values for %d columns", row.Name, run.Title, len(row.Values), len(run.Columns))
			}
		}
	}
	columns, rows := r.headlines()
	if len(rows) == 0 || len(columns) > len(barColors) {
		return nil, fmt.Errorf("the results need headline rows, with at most %d columns", len(barColors))
	}
	return &r, nil
}

// headlines returns the rows that the README shows, with the columns of all their runs.
func (r *Results) headlines() (columns []string, rows []Row) {
	for _, run := range r.Runs {
		for _, row := range run.Rows {
			if row.Headline == "" {
				continue
			}
			var values []*float64
			for i, column := range run.Columns {
				if !slices.Contains(columns, column) {
					columns = append(columns, column)
				}
				values = append(values, make([]*float64, len(columns)-len(values))...)
				values[slices.Index(columns, column)] = row.Values[i]
			}
			row.Values = values
			rows = append(rows, row)
		}
	}
	for i := range rows {
		rows[i].Values = append(rows[i].Values, make([]*float64, len(columns)-len(rows[i].Values))...)
	}
	return columns, rows
}

// Page returns the benchmark page.
func (r *Results) Page() string {
	p := newPage("Benchmarks", "bench/results.json")
	for _, paragraph := range r.About {
		p.text(paragraph)
	}
	for _, run := range r.Runs {
		p.text("## " + run.Title)
		p.text(run.Method)
		setup := fmt.Sprintf("- Version: %s\n- Hardware: %s", run.Version, r.Machines[run.Machine])
		if run.Command != "" {
			setup += "\n- Command: " + code(run.Command)
		}
		p.text(setup)
		p.results(run.Columns, run.Rows)
		for _, note := range run.Notes {
			p.text(note)
		}
	}
	return p.String()
}

// Headlines returns the README's table, with the paragraphs around it.
func (r *Results) Headlines() string {
	p := &page{}
	p.text(r.Setup)
	p.results(r.headlines())
	p.text(r.Caveats)
	return p.String()
}

func (p *page) results(columns []string, rows []Row) {
	var lines [][]string
	for _, row := range rows {
		line := []string{row.Name}
		for _, v := range row.Values {
			line = append(line, row.format(v))
		}
		lines = append(lines, line)
	}
	p.table(append([]string{"Measurement"}, columns...), lines, 1)
}

// format returns a value with thousands separators and the unit of the row.
func (row *Row) format(v *float64) string {
	if v == nil {
		return "–"
	}
	whole, fraction, _ := strings.Cut(strconv.FormatFloat(*v, 'f', -1, 64), ".")
	for at := len(whole) - 3; at > 0; at -= 3 {
		whole = whole[:at] + "," + whole[at:]
	}
	if fraction != "" {
		whole += "." + fraction
	}
	if row.Unit == "" || row.Unit == "/s" || row.Unit == "×" {
		return whole + row.Unit
	}
	return whole + " " + row.Unit
}
