package bench

import (
	"cmp"
	"fmt"
	"html/template"
	"math"
	"slices"
	"strconv"
	"strings"
)

// ownSides are the names of oncelog in results.
var ownSides = []string{"engine", "oncelog", runSide, reuseSide}

// sideTexts are the names of sides as a page shows them. A reference keeps the name that it has in the JSON and in
// profiles, with an explanation if that name does not say what it does.
var sideTexts = map[string]string{
	"engine":    "oncelog",
	"floor":     "floor (copy and checksum)",
	"prototype": "prototype (buffered write)",
}

func sideText(side string) string { return cmp.Or(sideTexts[side], side) }

// levelMemory is the level of other logs that lose an append with the process, until it is
// flushed.
const levelMemory = "memory"

// whoText returns the name of the side of a result, with the level that only it has.
func whoText(r *Result) string {
	if r.Config.Level == levelMemory {
		return sideText(r.Side) + " (memory)"
	}
	if r.Config.Workload == Pipeline && r.Side == "engine" {
		return "the loop by hand"
	}
	return sideText(r.Side)
}

// workloadTexts name the workloads whose own name is no word for them.
var workloadTexts = map[Workload]string{Txn: "transactions", Dedup: "deduplication", Offsets: "offset commits", Aborted: "reads after aborts"}

// describe returns what a result is about, in words.
func describe(name string, c *Config) string {
	if strings.Contains(name, " ") { // no name of a benchmark, but words already
		return name
	}
	if c == nil || c.Workload == "" || !strings.HasPrefix(name, string(c.Workload)+"/") && !strings.HasPrefix(name, "peers/") {
		return strings.ReplaceAll(name, "/", ", ")
	}
	level := c.Level
	if level == levelMemory { // beside others at that level
		level = "os"
	}
	work, count := cmp.Or(workloadTexts[c.Workload], string(c.Workload)), max(c.Writers, 1)
	workers, batch := "writer", "batch"
	switch {
	case c.Workload == Read || c.Workload == Aborted:
		workers = "reader"
	case strings.HasPrefix(name, runWork+"/"):
		work, count = runSide, min(count, runWorkersMax)
		workers, batch = "worker", "input batch"
	case c.Workload == Pipeline:
		workers, batch = "loop", "transaction"
	}
	words := []string{fmt.Sprintf("%s with %s durability", work, level), counted(count, workers)}
	add := func(when bool, text string) {
		if when {
			words = append(words, text)
		}
	}
	add(c.Partitions > 1, counted(c.Partitions, "partition"))
	add(c.RecordBytes > 0 && c.Workload != Offsets, recordsText(c.RecordBytes))
	add(c.RecordsPerBatch > 1, fmt.Sprintf("%d records per %s", c.RecordsPerBatch, batch))
	add(strings.HasPrefix(name, string(Read)+"/"), "reads of "+about(readBytes))
	add(c.Call == CallAll, "16 batches per call")
	add(c.Call == CallDraft, "built in place")
	add(c.Burst > 0, "in bursts")
	add(c.Rate > 0, strconv.FormatFloat(c.Rate, 'f', -1, 64)+" per second")
	add(c.FlushEvery > 0, "flushes every "+c.FlushEvery.String())
	add(c.Timed && level == "os" && c.Workload == Append, "timed")
	add(strings.Contains(name, keyedPart), "one key per transaction")
	add(c.WithOffsets, "with offsets")
	add(c.Direct, "direct")
	add(c.ParallelJournal != nil, "parallel journal "+onOrOff(c.ParallelJournal != nil && *c.ParallelJournal))
	add(c.AbortShare > 0, fmt.Sprintf("%.3g%% aborted", 100*c.AbortShare))
	add(c.Files == Fresh, "new files")
	add(c.Producer == Plain && !strings.HasPrefix(name, "peers/"), "no producer id")
	add(c.Workload == Dedup, counted(c.Producers, "producer"))
	add(c.Workload == Offsets, counted(c.Groups, "group"))
	add(c.Workload == Aborted, counted(c.Transactions, "transaction"))
	add(c.Workload == Compaction, counted(c.Records, "record")+", "+counted(c.Keys, "key"))
	add(c.Cache == Cold, "cold cache")
	add(c.Codec != "" && c.Codec != "none", "compressed with "+c.Codec)
	return strings.Join(words, ", ")
}

// What returns what the result is about, in words.
func (r *Result) What() string { return cmp.Or(r.Title, describe(r.Name, &r.Config)) }

// Who returns the name of the side as a page shows it.
func (r *Result) Who() string { return whoText(r) }

// chartsOf returns the charts for which there are results: rates over the size of the records,
// and over the number of writers.
func chartsOf(results []Result) []chart {
	var charts []chart
	add := func(title, note, x string, xText func(float64) string, line string, own bool, p chartPoint) {
		i := slices.IndexFunc(charts, func(c chart) bool { return c.Title == title })
		if i < 0 {
			charts = append(charts, chart{Title: title, Note: note, X: x, xText: xText, yText: func(v float64) string { return figureText(MetricOps, v) }})
			i = len(charts) - 1
		}
		charts[i].addPoint(line, own, p)
	}
	for i := range results {
		r := &results[i]
		_, rates := r.rates()
		c, rate := &r.Config, spreadOf(rates)
		if c.Workload != Append || c.Rate > 0 || c.RecordsPerBatch > 1 || c.Call != CallOne || rate.Min <= 0 {
			continue
		}
		if strings.HasPrefix(r.Name, coresGroup+"/") { // They have charts of their own.
			continue
		}
		if r.Metric == unitSerial { // Its rounds read a counter, so they have no rate.
			continue
		}
		among, own, note := "", slices.Contains(ownSides, r.Side), levelNote(c)
		if strings.HasPrefix(r.Name, "peers/") {
			among = "compared with other logs: "
			if c.Level != "fsync" {
				note += " Those marked with memory lose it with the process."
			}
		}
		p := chartPoint{y: rate.Median, low: rate.Min, high: rate.Max}
		if c.Writers == 1 && c.Partitions <= 1 && (c.Level == "fsync" || !c.Timed) {
			p.x = float64(c.RecordBytes)
			add(among+"appends per second by record size, "+levelText(c), note, "size of a record", func(v float64) string { return SizeText(int64(v)) }, whoText(r), own, p)
		}
		if c.RecordBytes == 1<<10 && c.Burst == 0 && (c.Level == "fsync" || !c.Timed) {
			p.x = float64(c.Writers)
			line := whoText(r)
			if c.Partitions > 1 {
				first, _, _ := strings.Cut(line, " ")
				line = fmt.Sprintf("%s, %d partitions", first, c.Partitions)
			}
			add(among+"appends per second by number of writers, "+levelText(c), note, "writers", func(v float64) string { return fmt.Sprint(int(v)) }, line, own, p)
		}
	}
	return finishCharts(charts)
}

// finishCharts leaves out charts with a single place on their x axis, and orders the rest.
func finishCharts(charts []chart) []chart {
	charts = slices.DeleteFunc(charts, func(c chart) bool {
		c.findRange()
		return len(c.xs) < 2
	})
	for i := range charts {
		c := &charts[i]
		c.Title = strings.ToUpper(c.Title[:1]) + c.Title[1:]
		for n := range c.lines {
			slices.SortFunc(c.lines[n].points, func(a, b chartPoint) int { return int(math.Copysign(1, a.x-b.x)) })
		}
		slices.SortStableFunc(c.lines, func(a, b chartLine) int { // our own first
			switch {
			case a.own == b.own:
				return 0
			case a.own:
				return -1
			}
			return 1
		})
	}
	return charts
}

func levelText(c *Config) string {
	switch {
	case c.Level == "fsync":
		return "each flushed"
	case c.Burst > 0:
		return "in bursts, not flushed"
	}
	return "not flushed"
}

func levelNote(c *Config) string {
	if c.Level == "fsync" {
		return "An append returns when it is on the disk."
	}
	return "An append returns when it survives the end of the process, not a power loss."
}

// latencyGroup has the latencies of one work.
type latencyGroup struct {
	What string
	Rows []latencyRow
}

type latencyRow struct {
	Who string
	*Latency
	Own bool
	Row template.HTML
}

// latenciesOf returns the latencies, by work, on one scale.
func latenciesOf(results []Result) (groups []latencyGroup) {
	low, high := math.Inf(1), 0.0
	for i := range results {
		if l := results[i].Latency; l != nil && l.P50 > 0 {
			low, high = min(low, l.P50), max(high, l.Max)
		}
	}
	for i := range results {
		r := &results[i]
		if r.Latency == nil || r.Latency.P50 <= 0 {
			continue
		}
		what := r.What()
		if len(groups) == 0 || groups[len(groups)-1].What != what {
			groups = append(groups, latencyGroup{What: what})
		}
		last := &groups[len(groups)-1]
		last.Rows = append(last.Rows, latencyRow{r.Who(), r.Latency, slices.Contains(ownSides, r.Side), percentiles(r.Latency, low, high)})
	}
	return groups
}
