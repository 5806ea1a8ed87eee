package bench

import (
	"cmp"
	_ "embed"
	"fmt"
	"html/template"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/oncelog/oncelog/internal/measure/mainfigure"
)

// Page is a report as a web page: one file, which needs no other and no network.
type Page struct {
	Report *Report
	Peers  *Report // of other logs, which is shown too; nil: none
	Before *Report // results to compare with; nil: none
	// Brokers has results of other brokers, which are shown too; nil: none.
	Brokers *Report
	// WithoutGoals leaves out the goals of the rows, and whether they are met.
	WithoutGoals bool
}

//go:embed page.gohtml
var pageText string

var pageTemplate = template.Must(template.New("page").Funcs(template.FuncMap{
	"between": rangeText,
	"figure":  figureText, "share": func(v *float64) string { return fmt.Sprintf("%.0f %%", *v*100) }, "ratio": digits, "metric": metricText, "bytes": about, "percent": func(v float64) string { return fmt.Sprintf("%.0f %%", 100*v) },
}).Parse(pageText))

// WriteHTML writes the page. The error is ErrNotComparable, or that of w.
func (p *Page) WriteHTML(w io.Writer) error {
	view := pageView{Page: p, Machine: machineFacts(p.Report), Busy: p.Report.Others() > BusyShare, Others: p.Report.Others()}
	var all []Result
	for _, r := range []*Report{p.Report, p.Peers, p.Brokers} {
		if r == nil {
			continue
		}
		all, view.Headlines = append(all, r.Results...), append(view.Headlines, headlinesOf(r.Rows)...)
		if groups := goalGroups(r.Rows); groups != nil {
			title := cmp.Or(sectionTitles[r.Profile], "Compared with reference programs")
			view.Sections = append(view.Sections, section{Title: title, Reached: reachedText(groups), Groups: groups})
		}
	}
	view.Series, view.Latencies, view.Results = seriesCharts(p.Report), latenciesOf(all), all
	view.Compressed = slices.ContainsFunc(all, func(r Result) bool { return r.Compressed != nil })
	if len(view.Series) > 0 { // No result is plotted twice.
		all = all[len(p.Report.Results):]
	}
	view.Charts = chartsOf(all)
	view.Cores = coreCharts(p.Report)
	view.OverTime, view.Percentiles = timeCharts(p.Report), percentileCharts(p.Report)
	if p.Before == nil {
		view.MainFigures = mainFiguresOf(p.Report.Rows)
	} else {
		c, err := Compare(p.Before, p.Report)
		if err != nil {
			return err
		}
		view.compare(p, c)
	}
	return pageTemplate.Execute(w, &view)
}

// pageView is what the template shows.
type pageView struct {
	*Page
	Machine     []fact
	Busy        bool
	Others      float64
	MainFigures []mainFigure
	Headlines   []headline
	Sections    []section
	Series      []chart
	Charts      []chart
	Cores       []chart
	OverTime    []chart
	Percentiles []chart
	Latencies   []latencyGroup
	Results     []Result
	Compressed  bool // some results are of compressed batches

	Comparison *Comparison
	Compared   bool
	Changed    []differenceView
	Undecided  []differenceView
	Unchanged  []differenceView
	MachineA   []fact
}

// section has the rows of one report.
type section struct {
	Title, Reached string
	Groups         []goalGroup
}

// sectionTitles are by the profile of a report.
var sectionTitles = map[string]string{"peers": "Compared with other logs", "brokers": "Compared with other brokers"}

// mainFigure is a result with which the page of a suite opens.
type mainFigure struct {
	Value, Caption string
	Notes          []string
}

// mainFiguresOf returns the main figures that were measured.
func mainFiguresOf(rows []Row) (all []mainFigure) {
	for _, f := range mainfigure.All {
		i := slices.IndexFunc(rows, func(r Row) bool { return r.ID == f.ID && r.Measured != nil })
		if i < 0 {
			continue
		}
		r := &rows[i]
		one := mainFigure{Value: r.Metric.Text(*r.Measured), Caption: f.Caption}
		if rounds := r.MeasuredRange; r.Noisy && rounds != nil {
			one.Notes = append(one.Notes, fmt.Sprintf("Noisy: %s to %s", r.Metric.Text(rounds.Min), r.Metric.Text(rounds.Max)))
		}
		if f.Reference != "" && r.Reference != nil {
			one.Notes = append(one.Notes, fmt.Sprintf(f.Reference, r.Metric.Text(*r.Reference)))
		}
		all = append(all, one)
	}
	return all
}

// headline is a ratio with which a page opens.
type headline struct{ Times, How, Beside, What, Class string }

// headlinesOf says of each headline row how many times better oncelog is. Below 1 it is behind.
func headlinesOf(rows []Row) (all []headline) {
	for i := range rows {
		r := &rows[i]
		if !r.Headline || r.Ratio == nil || *r.Ratio <= 0 {
			continue
		}
		times, how, class := *r.Ratio, "the rate of", "yes"
		if !r.Metric.moreIsBetter() {
			times, how = 1/times, "as good as"
		}
		if times < 1 {
			class = "no"
		}
		all = append(all, headline{digits(times), how, sideText(r.ReferenceKind), viewOf(r).What, class})
	}
	return all
}

type fact struct{ Name, Value string }

func (v *pageView) Title() string {
	if v.Compared {
		return "oncelog: two measurements compared"
	}
	return "oncelog: measured " + v.Report.Started.Format("2006-01-02")
}

// machineFacts describes the machine and the program of a report.
func machineFacts(r *Report) []fact {
	if r.Profile == ServerProfile || r.Broker != nil {
		return brokerFacts(r)
	}
	m := &r.Machine
	device := strings.TrimSpace(m.Device + " " + m.Model)
	facts := []fact{
		{"Processor", fmt.Sprintf("%s, %d cores", m.Processor(), m.Cores)},
		{"Memory", about(m.Memory)},
		{"Disk", fmt.Sprintf("%s on %s, write cache: %s", m.FileSystem, device, cmp.Or(m.WriteCache, "not known"))},
		{"A flush", fmt.Sprintf("%s (p50), %s (p99)", figureText(MetricP50, m.FlushP50), figureText(MetricP50, m.FlushP99))},
		{"System", fmt.Sprintf("%s %s, %s, %s", m.OS, m.Kernel, m.Arch, m.Go)},
		{"Program", r.Engine},
		{"Measured", r.Started.Format(time.DateTime)},
	}
	return slices.DeleteFunc(facts, func(f fact) bool { return f.Value == "" })
}

// brokerFacts describes a run on a broker, whose machine is not known.
func brokerFacts(r *Report) (facts []fact) {
	if r.Broker != nil {
		facts = []fact{{"Broker", r.Broker.Address}, {"Replication factor", strconv.Itoa(r.Broker.Replicas)}}
	}
	return append(facts,
		fact{"Client", r.Engine + ", " + counted(r.Machine.Cores, "core")},
		fact{"Measured", r.Started.Format(time.DateTime)})
}

// Text returns a figure in a unit that suits its size. A count has no unit, because the description
// of its row says what is counted.
func (m Metric) Text(v float64) string {
	switch {
	case m == unitAllocs, m == unitCount, m == unitWritten, m == unitFlushes:
		return digits(v)
	case m == MetricOps || m == MetricRecords:
		return thousands(v) + "/s"
	case m == MetricMBps || m == unitMBpsProcessor:
		return thousands(v) + " MB/s"
	}
	return figureText(m, v)
}

// thousands returns a number like digits, with commas between the thousands.
func thousands(v float64) string {
	text := digits(v)
	for i := len(text) - 3; i > 0 && v >= 100; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}

// rangeText returns the range of some rounds, or "" if it is unknown or has one value.
func rangeText(m Metric, s *Spread) string {
	if s == nil || s.Min == s.Max {
		return ""
	}
	return figureText(m, s.Min) + " to " + figureText(m, s.Max)
}

// figureText returns a figure with its unit.
func figureText(m Metric, v float64) string {
	switch {
	case m == MetricP50 || m == MetricP99 || m == MetricP999 || m == unitEach || m == unitMicroseconds || m == unitSerial:
		return durationText(v)
	case m == MetricSeconds:
		return durationText(v * 1e6)
	case m == unitMilliseconds:
		return durationText(v * 1e3)
	case (m == MetricOps || m == MetricRecords) && v >= 1e6:
		return digits(v/1e6) + " M/s"
	case (m == MetricOps || m == MetricRecords) && v >= 1e4:
		return digits(v/1e3) + " k/s"
	case m == MetricOps:
		return digits(v) + "/s"
	}
	return digits(v) + " " + string(m)
}

// durationText returns a duration, given in microseconds.
func durationText(us float64) string {
	switch {
	case us >= 1e6:
		return digits(us/1e6) + " s"
	case us >= 1e3:
		return digits(us/1e3) + " ms"
	}
	return digits(us) + " µs"
}

// digits returns a number with three digits, or all before the point.
func digits(v float64) string {
	switch {
	case v == 0 || v >= 100:
		return fmt.Sprintf("%.0f", v)
	case v >= 10:
		return fmt.Sprintf("%.1f", v)
	case v >= 1:
		return fmt.Sprintf("%.2f", v)
	}
	return fmt.Sprintf("%.2g", v)
}

// metricText returns what a metric is, for the head of a column.
func metricText(m Metric) string {
	switch m {
	case MetricOps:
		return "rate"
	case MetricP50:
		return "latency, p50"
	case MetricP99:
		return "latency, p99"
	case MetricP999:
		return "latency, p99.9"
	case MetricSeconds, unitMilliseconds, unitMicroseconds, unitEach:
		return "time"
	}
	return string(m)
}

// goalGroup has the rows with the same subject.
type goalGroup struct {
	Title string
	Rows  []rowView
}

// HasRatios reports whether a row shows a ratio. The others show their share instead.
func (g goalGroup) HasRatios() bool {
	return slices.ContainsFunc(g.Rows, func(r rowView) bool { return r.Ratio != nil && r.Share == nil })
}

type rowView struct {
	*Row
	What    string
	Goal    string
	Beside  string
	Verdict string // with a symbol, so that it needs no colour
	Class   string
	Ahead   template.HTML
}

// goalGroups groups rows by the promise that they are about, and those without one.
func goalGroups(rows []Row) (groups []goalGroup) {
	titles := map[string]string{"peers": "compared with the best of other logs"}
	for _, p := range Promises() {
		titles[p.ID] = p.What
	}
	for i := range rows {
		r := &rows[i]
		id, _, _ := strings.Cut(r.ID, "/")
		title := cmp.Or(titles[id], id)
		if len(groups) == 0 || groups[len(groups)-1].Title != title {
			groups = append(groups, goalGroup{Title: title})
		}
		last := &groups[len(groups)-1]
		last.Rows = append(last.Rows, viewOf(r))
	}
	return groups
}

// reachedText returns how many goals are reached, or "" if there are none.
func reachedText(groups []goalGroup) string {
	counts := map[string]int{}
	for i := range groups {
		for _, r := range groups[i].Rows {
			counts[r.Class]++
		}
	}
	if counts["yes"]+counts["no"]+counts["busy"] == 0 {
		return ""
	}
	text := fmt.Sprintf("%s reached, %d missed", counted(counts["yes"], "goal"), counts["no"])
	if n := counts["busy"]; n > 0 {
		text += fmt.Sprintf(", %d not judged", n)
	}
	return text + "."
}

func viewOf(r *Row) rowView {
	v := rowView{Row: r, What: r.What, Goal: r.Goal, Beside: sideText(r.ReferenceKind)}
	v.What = strings.TrimPrefix(v.What, promiseOf(r.ID).What+": ") // It is the title of the group.
	if r.Share == nil && r.Baseline != "" {
		v.Beside = r.Baseline
	}
	percentile, ok := strings.CutPrefix(metricText(r.Metric), "latency, ")
	if ok && !strings.Contains(r.What, percentile) && !strings.Contains(r.What, "median") {
		v.What += ", " + percentile
	}
	if factor, of, ok := strings.Cut(r.Goal, " × "); ok && !strings.Contains(of, "+") {
		v.Goal = factor + " ×" // the reference is named beside it
	}
	v.Goal, _, _ = strings.Cut(v.Goal, " (") // a remark, for which the column is too narrow
	switch {
	case r.Disturbed:
		v.Verdict, v.Class = "? busy", "busy"
	case r.Holds == nil:
	case *r.Holds:
		v.Verdict, v.Class = "✓ reached", "yes"
	default:
		v.Verdict, v.Class = "✗ missed", "no"
	}
	if r.Ratio != nil && r.Spread != nil && r.Spread.Min > 0 {
		s := *r.Spread
		if !r.Metric.moreIsBetter() {
			s = Spread{Median: 1 / s.Median, Min: 1 / s.Max, Max: 1 / s.Min}
		}
		v.Ahead = ahead(s)
	}
	return v
}

// differenceView is a difference as it is shown.
type differenceView struct {
	Difference
	What, Change, Verdict, Class string
	Ranges                       template.HTML
}

// compare fills in what two reports have in common.
func (v *pageView) compare(p *Page, c *Comparison) {
	v.Compared, v.Comparison, v.MachineA = true, c, machineFacts(p.Before)
	configs := map[string]*Config{}
	for i := range p.Before.Results {
		configs[p.Before.Results[i].Name] = &p.Before.Results[i].Config
	}
	for _, d := range c.Differences {
		one := differenceView{Difference: d, What: describe(d.Name, configs[d.Name]), Change: fmt.Sprintf("%+.1f %%", 100*d.Change), Ranges: twoRanges(d.A, d.B)}
		if d.A.Median == 0 && d.B.Median != 0 {
			one.Change = "from 0"
		}
		switch d.Verdict {
		case Better:
			one.Verdict, one.Class = "▲ better", "yes"
			v.Changed = append(v.Changed, one)
		case Worse:
			one.Verdict, one.Class = "▼ worse", "no"
			v.Changed = append(v.Changed, one)
		case Same:
			one.Verdict = "= within the noise"
			v.Unchanged = append(v.Unchanged, one)
		default:
			one.Verdict, one.Class = "? "+d.Reason, "busy"
			v.Undecided = append(v.Undecided, one)
		}
	}
}

// Unpaired returns the results that only one of the two reports has, in words.
func (v *pageView) Unpaired() (texts []string) {
	add := func(run string, r *Report, keys []string) {
		for i := range r.Results {
			if one := &r.Results[i]; slices.Contains(keys, one.key()) {
				texts = append(texts, fmt.Sprintf("Only in %s: %s (%s)", run, one.What(), one.Who()))
			}
		}
	}
	add("A", v.Before, v.Comparison.OnlyA)
	add("B", v.Report, v.Comparison.OnlyB)
	return texts
}
