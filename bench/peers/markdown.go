package main

import (
	"fmt"
	"io"
	"strings"

	"github.com/oncelog/oncelog/bench"
	"github.com/oncelog/oncelog/bench/peers/internal/report"
	"github.com/oncelog/oncelog/internal/measure/stats"
)

// writeMarkdown writes a table with a line for each work: oncelog, the best of the others, the
// best of those that keep as much, and the bare system calls.
func writeMarkdown(out io.Writer, r *bench.Report) error {
	writeHeadlines(out, r, "- ")
	m := &r.Machine
	fmt.Fprintf(out, "%s, %d cores, %s, a flush took %.0f µs; other programs used %.0f %% of the processors.\n\n",
		m.Processor(), m.Cores, m.FileSystem, m.FlushP50, 100*r.Others())
	fmt.Fprint(out, "| | | oncelog | best other | ratio | best that keeps as much | ratio | bare `pwrite` |\n|---|---|--:|--:|--:|--:|--:|--:|\n")
	for i := range tables {
		f := &tables[i]
		for n := range r.Rows {
			row := &r.Rows[n]
			if row.Metric != f.metric {
				continue
			}
			cells := []string{row.What, f.title, f.text(*row.Measured), f.text(*row.Reference) + " " + row.ReferenceKind, report.Digits(*row.Ratio), "–", "–", "–"}
			if equal, ok := f.equalRow(r, row); ok && equal.ReferenceKind != row.ReferenceKind {
				cells[5], cells[6] = f.text(*equal.Reference)+" "+equal.ReferenceKind, report.Digits(*equal.Ratio)
			} else if ok {
				cells[5], cells[6] = "the same", cells[4]
			}
			for k := range r.Results {
				if one := &r.Results[k]; one.Name == strings.TrimSuffix(row.ID, tailSuffix) && one.Side == peers[1].title && len(f.of(one)) > 0 {
					cells[7] = f.text(stats.Median(f.of(one)))
				}
			}
			fmt.Fprintf(out, "| %s |\n", strings.Join(cells, " | "))
		}
	}
	_, err := fmt.Fprintln(out)
	return err
}
