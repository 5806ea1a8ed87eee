package reference

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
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

// IsMeasured reports whether the table has any value or ratio.
func (t *Table) IsMeasured() bool {
	return slices.ContainsFunc(t.Rows, func(row Row) bool {
		return len(row.Ratio) > 0 || slices.ContainsFunc(row.Values, func(v *float64) bool { return v != nil })
	})
}

// Page returns the benchmark page. It leaves out the tables that were never measured, and states the version
// and the hardware again only where they differ from the usual ones.
func (r *Results) Page() string {
	var tables []*Table
	for i := range r.Tables {
		if t := &r.Tables[i]; t.Page && t.IsMeasured() {
			tables = append(tables, t)
		}
	}
	p := newPage("Benchmarks", "bench/results.json")
	for _, paragraph := range r.About {
		p.text(paragraph)
	}
	usual := usualSetup(tables)
	if len(usual) > 0 {
		p.text("Unless a section says otherwise, the values are from " + setupText(usual...) + ".")
	}
	for _, t := range tables {
		p.section(t)
		if !slices.Contains(usual, t) {
			p.text("These values are from " + setupText(t) + ".")
		}
	}
	return p.String()
}

// Section returns a table with its method, its setup and its commands.
func (t *Table) Section() string {
	p := &page{}
	p.section(t)
	p.text("These values are from " + setupText(t) + ".")
	var commands []string
	for _, command := range t.Commands {
		commands = append(commands, "- Command: "+code(command))
	}
	if len(commands) > 0 {
		p.text(strings.Join(commands, "\n"))
	}
	return p.String()
}

// section adds a table with its heading, its method and its notes.
func (p *page) section(t *Table) {
	p.text("## " + t.Title)
	p.text(t.Method)
	p.results(t.Columns, t.Ratio, t.Rows)
	for _, note := range t.Notes {
		p.text(note)
	}
}

// libraryRows returns the library's figures for the README.
func (r *Results) libraryRows() (rows []Row) {
	for _, table := range r.Tables {
		for _, row := range table.Rows {
			if row.Library != "" {
				rows = append(rows, Row{Name: row.Library, Unit: row.Unit, Values: row.Values[:1]})
			}
		}
	}
	return rows
}

// Headlines returns the README's table for the library and its chart for the broker, with the paragraphs around them.
func (r *Results) Headlines() string {
	p := &page{}
	if rows := r.libraryRows(); len(rows) > 0 {
		p.text(r.Library)
		p.results([]string{"oncelog"}, "", rows)
	}
	p.text(r.Setup)
	p.text("![Bar charts of the broker's results](docs/images/benchmarks.svg)")
	p.text(r.Caveats)
	return p.String()
}

// Markdown returns the values of a table as the page shows them.
func (t *Table) Markdown() string {
	p := &page{}
	p.results(t.Columns, t.Ratio, t.Rows)
	return p.String()
}

// results adds a table of values, and a last column with their ratios if that has a title.
func (p *page) results(columns []string, ratio string, rows []Row) {
	head := append([]string{"Measurement"}, columns...)
	if ratio != "" {
		head = append(head, ratio)
	}
	var lines [][]string
	for _, row := range rows {
		line := []string{row.Name}
		for _, v := range row.Values {
			line = append(line, row.format(v))
		}
		if ratio != "" {
			line = append(line, row.formatRatio())
		}
		lines = append(lines, line)
	}
	p.table(head, lines, 1)
}

// formatRatio returns the ratio of the row, with its range if that is known.
func (row *Row) formatRatio() string {
	switch len(row.Ratio) {
	case 0:
		return "–"
	case 1:
		return fmt.Sprintf("%g×", row.Ratio[0])
	}
	return fmt.Sprintf("%g× (%g–%g)", row.Ratio[0], row.Ratio[1], row.Ratio[2])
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
