package admin

import (
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
)

func valuesOf(c curve) string {
	var values []float64
	for _, p := range c.points {
		values = append(values, p.value)
	}
	return fmt.Sprint(values)
}

func groupWithLag(name string, lag lagSum) groupState {
	return groupState{Name: name, lagSum: lag}
}

// TestTrends_Gaps: a value that is not known leaves a gap, and so does a counter that begins anew.
func TestTrends_Gaps(t *testing.T) {
	var all trends
	now := time.Now()
	for _, s := range []*survey{
		{Topics: []topicState{{AppendedBytes: 100}}, Groups: []groupState{groupWithLag("", lagSum{Lag: 1})}},
		{Topics: []topicState{{AppendedBytes: 150}},
			Groups: []groupState{groupWithLag("", lagSum{Lag: 2, Unknown: 1})}},
		{Topics: []topicState{{AppendedBytes: 10}}},
		{Topics: []topicState{{AppendedBytes: 10, Unreadable: 1}}, Groups: []groupState{groupWithLag("", lagSum{})}},
		{Topics: []topicState{{AppendedBytes: 900}}, Groups: []groupState{groupWithLag("", lagSum{Lag: 7})}},
		{Topics: []topicState{{AppendedBytes: 900}}},
	} {
		now = now.Add(10 * time.Second)
		s.At = now
		all.add(s)
	}
	if got, want := valuesOf(all.topics.watch("").rates("", valueAppended)), "[5 NaN NaN NaN 0]"; got != want {
		t.Errorf("the rates are %s, want %s", got, want)
	}
	// The plot spans 600 s, so a second has the width 1. It ends with the current lag, which is the largest.
	p := all.lagPlot(now.Add(5*time.Second), new(groupWithLag("", lagSum{Lag: 10})))
	if want := "M535.0 90.0H545.0M565.0 100.0H575.0V30.0H585.0M595.0 0.0H600.0"; p.Lines[0].Path != want {
		t.Errorf("the lag has the path %s, want %s", p.Lines[0].Path, want)
	}
}

// TestTrends_Bounded: however many groups come and go, the trends keep a fixed number of readings. These include
// the group that is furthest behind, and a group whose page was opened.
func TestTrends_Bounded(t *testing.T) {
	var all trends
	const readingsMax = int(historyLength/trendStep) + 1
	now := time.Now()
	for round := range readingsMax + 5 {
		s := &survey{At: now.Add(time.Duration(round) * trendStep)}
		s.Groups = append(s.Groups, groupWithLag("furthest", lagSum{Lag: 9}))
		for i := range trendsMax + 10 {
			s.Groups = append(s.Groups, groupWithLag(fmt.Sprint(round, "/", i), lagSum{Lag: 1}))
		}
		s.Groups = append(s.Groups, groupWithLag("opened", lagSum{}))
		for i := range 5 {
			all.groups.watch(s.Groups[trendsMax+i].Name)
		}
		all.groups.watch("opened")
		all.add(s)
	}
	set := &all.groups
	if len(set.byName) != trendsMax || len(set.watched) != watchedMax {
		t.Errorf("%d groups have a trend, and %d are watched", len(set.byName), len(set.watched))
	}
	for _, name := range []string{"furthest", "opened"} {
		if n := len(set.byName[name]); n != readingsMax {
			t.Errorf("the group %s has %d readings, want %d", name, n, readingsMax)
		}
	}
	for round := range readingsMax + 1 { // all groups are deleted
		all.add(&survey{At: now.Add(time.Hour + time.Duration(round)*trendStep)})
	}
	if len(set.byName) != 0 {
		t.Errorf("%d deleted groups still have a trend", len(set.byName))
	}
}

// TestTrends_RecordedWithoutRequests: the plots have a past when a page is first opened.
func TestTrends_RecordedWithoutRequests(t *testing.T) {
	t.Parallel()
	b := newBed(t, broker.Options{})
	b.topic("orders", 1, oncelog.CleanupDelete)
	b.storeOffset("billing", "orders", 0, 0)
	a, err := Start(Options{Address: "127.0.0.1:0", Logger: slog.New(slog.DiscardHandler)})
	must(t, err)
	defer a.Close()
	a.Serves(b.broker, "", false)
	all := &a.serving.Load().trends
	await(t, func() string {
		all.mu.Lock()
		defer all.mu.Unlock()
		if all.topics.byName["orders"] == nil || all.groups.byName["billing"] == nil {
			return "the topic or the group has no trend"
		}
		return ""
	})
}
