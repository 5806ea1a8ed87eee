package bench

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/oncelog/oncelog/internal/measure/stats"
)

// bound is the limit of a goal, either for the ratio to a reference or for the measured
// value.
type bound struct {
	limit float64
	most  bool    // the limit is a maximum; otherwise a minimum
	slack float64 // added to the limit, in the unit of the metric
	text  string  // replaces the default text
	none  bool    // the row shows a ratio and has no goal
	plain bool    // the limit applies to the measured value, although there is a reference
}

func atLeast(limit float64) bound { return bound{limit: limit} }
func atMost(limit float64) bound  { return bound{limit: limit, most: true} }

// goal describes one row of a report: a metric of the engine, compared with that of a
// reference.
type goal struct {
	id, what  string
	metric    Metric
	engine    string // name of the measured side; "": engine
	reference string // "": none, the bound applies to the measured value
	baseline  string // describes a reference that is not in limitTexts
	bound     bound
	note      string
	diagnose  func(all []series) *Bottleneck // may be nil
	// advise returns Row.Advice for the rounds; may be nil.
	advise func(measured, reference []float64) string
}

// withKept returns a goal, and a row without a goal that compares the same figure with a reference that keeps its bytes.
// The goal stays with its own reference, so that it does not become easier.
func withKept(g goal, reference string) []goal {
	kept := g
	kept.id += "/kept"
	kept.what += ", kept"
	kept.reference = reference + keptSuffix
	kept.bound = bound{none: true}
	return []goal{g, kept}
}

func (g *goal) text() string {
	sign := "≥"
	if g.bound.most {
		sign = "≤"
	}
	switch {
	case g.bound.none:
		return ""
	case g.bound.text != "":
		return g.bound.text
	case g.reference == "" || g.bound.plain:
		return fmt.Sprintf("%s %g %s", sign, g.bound.limit, g.metric)
	}
	return fmt.Sprintf("%s %g × %s", sign, g.bound.limit, g.reference)
}

// values returns the figures of the rounds, for the measured side and for its reference.
func (g *goal) values(all []series) (measured, reference []float64) {
	return valuesOf(all, cmp.Or(g.engine, "engine"), g.metric), valuesOf(all, g.reference, g.metric)
}

// row returns the row for the measured series.
func (g *goal) row(all []series, interrupted bool) Row {
	r := Row{ID: g.id, What: g.what, Metric: g.metric, Goal: g.text(), ReferenceKind: g.reference, Note: g.note, Interrupted: interrupted}
	if p := promiseOf(g.id); p.What != "" && g.what != "" {
		r.What = p.What + ": " + g.what
	}
	measured, reference := g.values(all)
	if len(measured) == 0 {
		return r
	}
	m := stats.Median(measured)
	r.Measured = &m
	if g.diagnose != nil {
		r.Bottleneck = g.diagnose(all)
	}
	if g.advise != nil {
		r.Advice = g.advise(measured, reference)
	}
	g.explain(&r, measured, reference, othersDuring(all))
	of := spreadOf(measured)
	value := m
	if g.reference != "" {
		if len(reference) == 0 {
			r.Spread = &of
			return r // references were not requested
		}
		ref := stats.Median(reference)
		r.Reference = &ref
		of = spreadOf(stats.Ratios(measured, reference))
		r.Ratio = &of.Median
		if !g.bound.plain {
			value = of.Median
		}
		if g.bound.slack > 0 { // the bound is limit × reference + slack
			value = (m - g.bound.slack) / ref
		}
	}
	r.Spread = &of
	if g.bound.none {
		return r
	}
	holds := value >= g.bound.limit
	if g.bound.most {
		holds = value <= g.bound.limit
	}
	// What runs beside the callers of the engine needs processors too, so that a busy machine
	// slows it more than its references: a goal that is reached there holds, but one that is
	// missed says nothing.
	if others := othersDuring(all); !holds && g.metric.dependsOnOthers() && others > BusyShare {
		r.Disturbed = true
		r.Note = strings.TrimPrefix(r.Note+fmt.Sprintf("; other programs used %.0f %% of the processors", 100*others), "; ")
		return r
	}
	r.Holds = &holds
	return r
}

// othersDuring returns the median share of the processors that others used during the rounds.
func othersDuring(all []series) float64 {
	if len(all) == 0 {
		return 0
	}
	var shares []float64
	for i := range all[0].samples {
		shares = append(shares, all[0].samples[i].others)
	}
	return stats.Median(shares)
}

// ratiosOf returns rows without goals, which compare one side with each of the
// references.
func ratiosOf(prefix string, m Metric, engine string, references ...namedSide) []goal {
	var goals []goal
	for _, s := range references {
		goals = append(goals, goal{id: prefix + "/" + strings.ReplaceAll(s.name, " ", "-"), what: engine + " against " + s.name,
			metric: m, engine: engine, reference: s.name, bound: bound{none: true}})
	}
	return goals
}

// valuesOf returns the values of a side, or nil if there is no such side.
func valuesOf(all []series, name string, m Metric) []float64 {
	for i := range all {
		if all[i].name == name {
			return all[i].values(m)
		}
	}
	return nil
}
