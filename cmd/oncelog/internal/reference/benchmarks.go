package reference

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/oncelog/oncelog/internal/measure/stats"
)

// headlines returns the rows that the README's chart shows, with their values in the order of its bars.
func (r *Results) headlines() (columns []string, rows []Row) {
	for _, table := range r.Tables {
		for _, row := range table.Rows {
			if row.Headline == "" {
				continue
			}
			values := make([]*float64, len(r.Columns))
			for i, column := range r.Columns {
				if at := slices.Index(table.Columns, column); at >= 0 {
					values[i] = row.Values[at]
				}
			}
			row.Values = values
			rows = append(rows, row)
		}
	}
	return r.Columns, rows
}

// Page returns the benchmark page. The results must pass CheckPublishable.
func (r *Results) Page() string {
	p := newPage("Benchmark results", "bench/results.json")
	for _, paragraph := range r.About {
		p.text(paragraph)
	}
	p.text(fmt.Sprintf("All values are from %s. Unless a section names another machine, they were measured on %s.",
		r.Benchmarks[0].Version, r.Benchmarks[0].Hardware))
	for i := range r.Tables {
		p.WriteString(r.Section(&r.Tables[i]))
	}
	for _, paragraph := range r.Closing {
		p.text(paragraph)
	}
	return p.String()
}

// hardware describes the machine of the first benchmark, with the median time of a flush over its runs.
func (r *Results) hardware() string {
	var flushes []float64
	for _, b := range r.Benchmarks {
		if b.Hardware == r.Benchmarks[0].Hardware {
			flushes = append(flushes, b.FlushMillis)
		}
	}
	return fmt.Sprintf("%s, with flushes of %.2g ms", r.Benchmarks[0].Hardware, stats.Median(flushes))
}

// Section returns a table with its heading, its conclusion, its method, its notes and its commands. It returns nothing
// for a new table, all of whose rows wait for the next run.
func (r *Results) Section(t *Table) string {
	if len(t.Rows) == 0 {
		return ""
	}
	p := &page{}
	p.text("## " + t.Title)
	if t.Conclusion != "" {
		p.text(t.Conclusion)
	}
	p.text(t.Method)
	if other := r.otherHardware(t); other != "" {
		p.text("This table comes from another machine: " + other + ".")
	}
	p.text(fmt.Sprintf("At the start of this run, a disk flush took %.2g ms.", r.Benchmark(t.Benchmark).FlushMillis))
	p.WriteString(t.Markdown())
	for _, note := range t.Notes {
		p.text(note)
	}
	target := code("make bench-publish ONLY=" + t.Benchmark)
	first := slices.IndexFunc(r.Tables, func(other Table) bool { return other.Benchmark == t.Benchmark })
	if t != &r.Tables[first] {
		p.text(target + " measures this table too.")
		return p.String()
	}
	var commands []string
	for _, step := range r.Benchmark(t.Benchmark).Steps {
		commands = append(commands, step.Commands...)
	}
	p.text(target + " measures this table with:")
	p.text("```sh\n" + strings.Join(commands, "\n") + "\n```")
	return p.String()
}

// Lead returns the figures for the beginning of the README: a paragraph, and a table that compares oncelog with its peers.
func (r *Results) Lead() string {
	p := &page{}
	var lines [][]string
	for _, t := range r.Tables {
		for _, row := range t.Rows {
			if row.Peer != nil {
				cells := row.formatValues()
				lines = append(lines, []string{row.Peer.Workload, "**" + cells[0] + "**", row.Peer.Name + ": " + cells[1]})
			}
			if row.Lead != "" {
				row.Unit = "" // The sentence has it.
				p.text(strings.ReplaceAll(row.Lead, "{}", row.format(row.Values[0])))
			}
		}
	}
	p.table([]string{"Workload", "oncelog", "Compared with"}, lines, 1)
	return p.String()
}

// processorNumbers matches the family, model and stepping of a processor, which only the page of benchmarks shows.
var processorNumbers = regexp.MustCompile(` \(family [^)]*\)`)

// Headlines returns the README's table for the library and its chart for the broker, with the paragraphs around them.
func (r *Results) Headlines() string {
	head := []string{"Measurement", "Command"}
	var lines [][]string
	for _, t := range r.Tables {
		for _, row := range t.Rows {
			if row.Command != "" {
				head = append(head[:2], t.Columns...)
				lines = append(lines, append([]string{row.Name, code(row.Command)}, row.formatValues()...))
			}
		}
	}
	p := &page{}
	hardware := processorNumbers.ReplaceAllString(r.hardware(), "")
	p.text(strings.ReplaceAll(r.Machine, "{}", hardware))
	p.table(head, lines, 2)
	p.text(r.Setup)
	p.text("![Bar charts of the broker's results](docs/images/benchmarks.svg)")
	p.text(r.Caveats)
	return p.String()
}

// Markdown returns the values of a table as the page shows them.
func (t *Table) Markdown() string {
	var lines [][]string
	for _, row := range t.Rows {
		var ratios []string
		for _, ratio := range row.Ratios {
			ratios = append(ratios, ratio.format())
		}
		lines = append(lines, t.line(row.Name, t.cells(&row), ratios))
	}
	var titles []string
	for _, column := range t.Columns {
		titles = append(titles, strings.TrimSuffix(column, writtenSuffix))
	}
	p := &page{}
	p.table(t.line("Measurement", titles, t.Ratios), lines, 1)
	return p.String()
}

// A log whose appends return before they are written has two columns with these suffixes. The first counts the appends
// that were written, and the second counts all. The page joins them, because they are mostly equal.
const (
	writtenSuffix = ", written"
	rawSuffix     = ", raw"
)

// rawExcess is the factor by which the rate of all appends must exceed that of the written ones to be shown.
const rawExcess = 1.05

// isRaw reports whether a column is shown as part of the column before it.
func (t *Table) isRaw(column int) bool {
	name, found := strings.CutSuffix(t.Columns[column], rawSuffix)
	return found && column > 0 && t.Columns[column-1] == name+writtenSuffix
}

// cells returns the formatted values of a row, with each raw value joined to the value before it.
func (t *Table) cells(row *Row) []string {
	cells := row.formatValues()
	for i, raw := range row.Values {
		if raw == nil || !t.isRaw(i) {
			continue
		}
		switch written := row.Values[i-1]; {
		case written == nil:
			cells[i-1] = cells[i]
		case *raw > *written*rawExcess:
			cells[i-1] += " (" + cells[i] + ")"
		}
	}
	return cells
}

// line returns the cells of a line, with each ratio after its pair of values. A side that is in several pairs is shown
// only in the first.
func (t *Table) line(name string, values, ratios []string) []string {
	line := []string{name}
	for i, value := range values {
		if slices.Index(t.Sides, t.Sides[i]) == i && !t.isRaw(i) {
			line = append(line, value)
		}
		if i%2 == 1 && i/2 < len(ratios) {
			line = append(line, ratios[i/2])
		}
	}
	return line
}

// format returns a ratio, which may be nil, with its range if the rounds differ.
func (r *Ratio) format() string {
	switch {
	case r == nil:
		return "–"
	case r[1] == r[2]:
		return fmt.Sprintf("%g×", r[0])
	}
	return fmt.Sprintf("%g× (%g–%g)", r[0], r[1], r[2])
}

func (row *Row) formatValues() (cells []string) {
	for _, v := range row.Values {
		cells = append(cells, row.format(v))
	}
	return cells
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
	if row.Unit == "" || row.Unit == "/s" || row.Unit == "%" {
		return whole + row.Unit
	}
	return whole + " " + row.Unit
}
