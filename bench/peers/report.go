package main

import (
	"cmp"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/oncelog/oncelog/bench"
	"github.com/oncelog/oncelog/bench/peers/internal/report"
	"github.com/oncelog/oncelog/internal/measure/stats"
)

// metric returns the unit of the main figure of a work.
func (w *work) metric() bench.Metric {
	switch w.Kind {
	case reads:
		return bench.MetricMBps
	case opens:
		return bench.MetricSeconds
	}
	return bench.MetricOps
}

// config describes the work of a peer as the workloads of bench are described.
func (w *work) config(p *peer) bench.Config {
	c := bench.Config{RecordBytes: w.Size, RecordsPerBatch: max(1, w.Records), Writers: w.Writers, Partitions: max(1, w.Partitions), Level: "os", Bytes: w.Bytes, Call: w.Call}
	c.Workload = map[kind]bench.Workload{appends: bench.Append, reads: bench.Read, opens: bench.Recovery, transactions: bench.Txn}[w.Kind]
	switch {
	case w.Flush:
		c.Level = "fsync"
	case p.forgets() || w.Buffered:
		c.Level = "memory"
	}
	if w.Bytes == sustainedBytes {
		c.Timed = true
	}
	return c
}

// unwritten is the share of a round that a lagging peer has not written when the round ends. A crash of the process
// would lose these bytes.
const unwritten bench.Metric = "% unwritten"

// writtenSuffix ends the side of a lagging peer's second result, which counts only the appends that it has written.
// Ratios use that result. The first one keeps the raw rate.
const writtenSuffix = " (written)"

// add adds a round to the result.
func (p *process) add(w *work, a *answer) error {
	r, seconds := &p.result, a.Elapsed.Seconds()
	value := float64(a.Operations) / seconds
	switch w.Kind {
	case reads:
		value = float64(a.Bytes) / seconds / 1e6
	case opens:
		value = seconds
	}
	r.Rounds++
	r.Samples, r.Seconds = append(r.Samples, value), append(r.Seconds, seconds)
	r.Ops, r.Bytes = append(r.Ops, a.Operations), append(r.Bytes, a.Bytes)
	r.Others = append(r.Others, a.Others)
	if a.Written != nil {
		share := 100 * (1 - *a.Written)
		r.Costs = map[bench.Metric][]float64{unwritten: append(r.Costs[unwritten], share)}
	}
	if a.Latency == nil {
		return nil
	}
	h, err := hdrhistogram.Decode(a.Latency)
	if err != nil {
		return fmt.Errorf("%s: latencies: %w", p.peer.title, err)
	}
	p.latencies = append(p.latencies, h)
	return nil
}

// finished returns the result of all rounds. For a lagging peer, the result of its written appends follows.
func (p *process) finished(w *work) []bench.Result {
	p.result.Measured = report.Spread(p.result.Samples)
	p.result.SetLatencies(p.latencies)
	if len(p.result.Costs[unwritten]) < p.result.Rounds {
		return []bench.Result{p.result}
	}
	return []bench.Result{p.result, writtenResult(w, &p.result)}
}

// writtenResult returns the rounds of a result without the appends that were unwritten at their end.
func writtenResult(w *work, raw *bench.Result) bench.Result {
	r := bench.Result{Name: raw.Name, Side: raw.Side + writtenSuffix, Config: raw.Config, Metric: raw.Metric,
		Rounds: raw.Rounds, Seconds: raw.Seconds, Others: raw.Others}
	if !w.Buffered {
		r.Config.Level = "os"
	}
	for i, percent := range raw.Costs[unwritten] {
		ops := int64(math.Round(float64(raw.Ops[i]) * (1 - percent/100)))
		ops = max(ops, 1) // A ratio needs a divisor.
		r.Ops = append(r.Ops, ops)
		r.Bytes = append(r.Bytes, ops*int64(w.Size))
		r.Samples = append(r.Samples, float64(ops)/raw.Seconds[i])
	}
	r.Measured = report.Spread(r.Samples)
	return r
}

// keeps reports whether a result is one of a peer that keeps as much as oncelog does: what was
// appended without a flush survives the process.
func keeps(r *bench.Result) bool {
	return isPeer(r) && !slices.ContainsFunc(peers, func(p peer) bool { return p.title == r.Side && p.forgets() })
}

// isPeer reports whether a result is one of a log, not of oncelog or of the bare calls.
func isPeer(r *bench.Result) bool { return r.Side != peers[0].title && r.Side != peers[1].title }

func isBare(r *bench.Result) bool { return r.Side == peers[1].title }

// Parts of the rows: the end of the ids of those about latencies, and of the goals.
const (
	tailSuffix = "/p99.9"
	bestPeer   = " × the best peer"
)

// rowsOf compares oncelog with the best peer: by the main figure, and by the latency that one
// append in a thousand exceeds.
func rowsOf(w *work, results []bench.Result) (rows []bench.Row) {
	if len(results) == 0 {
		return nil
	}
	better, text := 1.0, fmt.Sprintf("≥ %g%s", w.Goal, bestPeer)
	if w.Kind == opens { // less is better
		better, text = -1, "≤ 1"+bestPeer
	}
	among := isPeer
	if w.Bare && slices.ContainsFunc(results, func(r bench.Result) bool { return isBare(&r) }) {
		among, text = isBare, fmt.Sprintf("≥ %g × bare", w.Goal)
	}
	if row, ok := rowOf(w, results, better, samples, among); ok {
		row.ID, row.Metric, row.Headline = "peers/"+w.Name, w.metric(), w.Headline
		if w.Goal > 0 {
			row.Goal = text
			judge(&row, results, better*(*row.Ratio-w.Goal) >= 0)
		}
		rows = append(rows, row)
	}
	if row, ok := rowOf(w, results, -1, tails, isPeer); ok && w.Kind == appends {
		row.ID, row.Metric = "peers/"+w.Name+tailSuffix, bench.MetricP999
		if w.Flush { // Without a flush, preemption decides this latency.
			row.Goal = "≤ 1" + bestPeer
			judge(&row, results, *row.Ratio <= 1)
		}
		rows = append(rows, row)
	}
	return rows
}

// judge sets whether the goal of a row holds. One that is missed while other programs use the
// processors is not judged.
func judge(row *bench.Row, results []bench.Result, holds bool) {
	row.Disturbed = !holds && (&bench.Report{Results: results}).Others() > bench.BusyShare
	if !row.Disturbed {
		row.Holds = &holds
	}
}

// rowOf compares a figure of oncelog with that of the best of some peers. It returns false if
// none of them has the figure. The raw figure of a peer is left out if there is one for its written appends.
func rowOf(w *work, results []bench.Result, better float64, of func(*bench.Result) []float64, among func(*bench.Result) bool) (row bench.Row, ok bool) {
	var best *bench.Result
	for i := range results {
		r := &results[i]
		isRaw := slices.ContainsFunc(results, func(o bench.Result) bool { return o.Side == r.Side+writtenSuffix && len(of(&o)) > 0 })
		if isRaw || !among(r) || len(of(r)) == 0 {
			continue
		}
		if best == nil || better*stats.Median(of(r)) > better*stats.Median(of(best)) {
			best = r
		}
	}
	if best == nil || len(of(&results[0])) == 0 {
		return row, false
	}
	return report.Compare(w.What, of(&results[0]), of(best), best.Side), true
}

// figures is a table: a figure of each peer in each work.
type figures struct {
	title  string
	metric bench.Metric
	of     func(*bench.Result) []float64
	text   func(float64) string
}

func samples(r *bench.Result) []float64 { return r.Samples }
func tails(r *bench.Result) []float64   { return r.P999 }

// tables are the tables that writeTables prints.
var tables = []figures{
	{"a second", bench.MetricOps, samples, count},
	{"p99.9 in ms", bench.MetricP999, tails, func(v float64) string { return report.Digits(v / 1e3) }},
	{"MB/s", bench.MetricMBps, samples, report.Digits},
	{"ms", bench.MetricSeconds, samples, func(v float64) string { return report.Digits(v * 1e3) }},
}

// writeHeadlines writes a line for each headline, after a prefix, and then an empty one.
func writeHeadlines(out io.Writer, r *bench.Report, prefix string) {
	end := ""
	for i := range r.Rows {
		if row := &r.Rows[i]; row.Headline {
			fmt.Fprintf(out, "%s%s × the rate of %s: %s\n", prefix, report.Digits(*row.Ratio), row.ReferenceKind, row.What)
			end = "\n"
		}
	}
	fmt.Fprint(out, end)
}

func writeTables(out io.Writer, r *bench.Report) error {
	writeHeadlines(out, r, "")
	m := &r.Machine
	fmt.Fprintf(out, "%s, %d cores, %s on %s, a flush takes %.0f µs\n", m.Processor(), m.Cores, m.FileSystem, m.Device, m.FlushP50)
	for i := range tables {
		if lines := tables[i].lines(r); len(lines) > 1 {
			fmt.Fprintln(out)
			report.WriteAligned(out, lines)
		}
	}
	for i := range r.Results {
		if one := &r.Results[i]; one.Cost(unwritten) >= 1 {
			fmt.Fprintf(out, "\n%s: %s had not written %.0f %% of its bytes when a round ended.", one.Name, one.Side, one.Cost(unwritten))
		}
	}
	if others := r.Others(); others > bench.BusyShare {
		fmt.Fprintf(out, "\nOther programs used %.0f %% of the processors: goals that were missed are not judged (busy).", 100*others)
	}
	_, err := fmt.Fprint(out, `
ratio: oncelog to the best peer, or to bare where the goal says so; median of the rounds.
bare: the system calls alone.
*: without a flush an append is in the memory of the process only, and lost with it. The last
column is the ratio to the best of the others, which keep it as oncelog does.
written: only the appends that had reached the kernel when a round ended, and so would survive
the process. The ratios use this column instead of the raw rate before it.
How each is set up: -about
`)
	return err
}

// lines returns the cells of the table, with a line for each row of the report in its unit.
func (f *figures) lines(r *bench.Report) [][]string {
	cells := map[string]string{}
	measured := map[string]bool{} // by side
	for i := range r.Results {
		one := &r.Results[i]
		if f.metric != bench.MetricP999 && f.metric != one.Metric || len(f.of(one)) == 0 {
			continue
		}
		measured[one.Side] = true
		cells[one.Name+one.Side] = f.text(stats.Median(f.of(one)))
	}
	head, sides := []string{f.title}, []string(nil)
	column := func(name, side string) {
		if measured[side] {
			head = append(head, name)
			sides = append(sides, side)
		}
	}
	for _, p := range peers {
		name := p.name
		if p.forgets() {
			name += "*"
		}
		column(name, p.title)
		column("written", p.title+writtenSuffix)
	}
	lines := [][]string{append(head, "ratio", "goal", "", "without *")}
	for i := range r.Rows {
		row := &r.Rows[i]
		if row.Metric != f.metric {
			continue
		}
		line := []string{row.What}
		for _, side := range sides {
			line = append(line, cmp.Or(cells[strings.TrimSuffix(row.ID, tailSuffix)+side], "-"))
		}
		reached := "missed"
		switch {
		case row.Disturbed:
			reached = "busy"
		case row.Holds == nil:
			reached = ""
		case *row.Holds:
			reached = "reached"
		}
		goal := strings.TrimSuffix(row.Goal, bestPeer)
		lines = append(lines, append(line, report.Digits(*row.Ratio), goal, reached, f.equalRatio(r, row)))
	}
	return lines
}

// equalRow compares as a row of the report does, with the best peer that keeps as much.
func (f *figures) equalRow(r *bench.Report, row *bench.Row) (equal bench.Row, ok bool) {
	var results []bench.Result
	for i := range r.Results {
		if r.Results[i].Name == strings.TrimSuffix(row.ID, tailSuffix) {
			results = append(results, r.Results[i])
		}
	}
	better := 1.0
	if f.metric == bench.MetricSeconds || f.metric == bench.MetricP999 {
		better = -1
	}
	among := keeps
	if len(results) > 0 && slices.Contains([]string{"fsync", "memory"}, results[0].Config.Level) { // then all keep the same
		among = isPeer
	}
	return rowOf(&work{}, results, better, f.of, among)
}

// equalRatio returns the ratio of equalRow as text.
func (f *figures) equalRatio(r *bench.Report, row *bench.Row) string {
	equal, ok := f.equalRow(r, row)
	if !ok {
		return "-"
	}
	return report.Digits(*equal.Ratio)
}

// count returns a number with k or M.
func count(v float64) string {
	switch {
	case v >= 999_500:
		return report.Digits(v/1e6) + " M"
	case v >= 9995:
		return report.Digits(v/1e3) + " k"
	}
	return report.Digits(v)
}
