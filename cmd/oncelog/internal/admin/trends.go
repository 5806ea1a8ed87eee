package admin

import (
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/oncelog/oncelog/internal/basics/wait"
)

// Limits of the trends. Together they hold about 8 MiB at most.
const (
	trendStep    = 10 * time.Second
	trendStepMax = time.Minute // on a broker whose surveys are slow
	trendsMax    = 1000        // topics, and also groups
	watchedMax   = 100         // of these, because their page was opened
)

// trends keeps a few numbers of the last surveys for the plots of topics and groups. It is safe for concurrent use.
type trends struct {
	mu             sync.Mutex // leaf
	store          trend
	topics, groups trendSet
}

// trend has the readings of the last historyLength, the oldest first.
type trend []reading

// reading has the numbers of a topic, a group or the store at one time.
type reading struct {
	at     time.Time
	known  bool
	values [3]int64
}

// Indexes of reading.values: of a topic or the store, and of a group.
const (
	valueAppended, valueRead, valueEnds = 0, 1, 2
	valueLag, valueHeld                 = 0, 1
)

// trendSet has the trends of up to trendsMax topics or groups.
type trendSet struct {
	byName  map[string]trend
	watched []string // the names whose pages were opened, the latest last
}

// recordTrends adds surveys to the trends until ctx ends. A survey visits every partition and every group, so slow
// surveys are made less often.
func (a *Admin) recordTrends(ctx context.Context) {
	for {
		pause := time.Second
		if s := a.serving.Load(); s != nil {
			began := time.Now()
			s.trends.add(s.survey())
			pause = min(max(trendStep, 50*time.Since(began)), trendStepMax)
		}
		if wait.Sleep(ctx, pause) != nil {
			return
		}
	}
}

func (t *trends) add(s *survey) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.store = t.store.with(reading{s.At, true, [3]int64{s.Store.AppendedBytes, s.Store.ReadBytes}})
	t.topics.add(s.At, len(s.Topics), func(i int) (string, reading) {
		one := &s.Topics[i]
		return one.Name, reading{s.At, one.Unreadable == 0, [3]int64{one.AppendedBytes, one.ReadBytes, one.Ends}}
	})
	t.groups.add(s.At, len(s.Groups), func(i int) (string, reading) {
		return s.Groups[i].Name, s.Groups[i].reading(s.At)
	})
}

func (s lagSum) reading(at time.Time) reading {
	return reading{at, s.complete(), [3]int64{s.Lag, s.Held}}
}

// add adds the n readings that get returns, the most important first. If there are more than trendsMax, it keeps
// the watched names and then the most important ones.
func (s *trendSet) add(now time.Time, n int, get func(i int) (string, reading)) {
	next := make(map[string]trend, min(n, trendsMax))
	for i := range n {
		if name, r := get(i); slices.Contains(s.watched, name) {
			next[name] = s.byName[name].with(r)
		}
	}
	for i := 0; i < n && len(next) < trendsMax; i++ {
		if name, r := get(i); next[name] == nil {
			next[name] = s.byName[name].with(r)
		}
	}
	for name, old := range s.byName { // a survey lacks names while a node changes its role
		useful := slices.ContainsFunc(old, func(r reading) bool { return r.known })
		if useful && next[name] == nil && len(next) < trendsMax {
			next[name] = old.with(reading{at: now})
		}
	}
	s.byName = next
}

// watch returns a copy of the trend of a name, and makes add keep that trend from now on.
func (s *trendSet) watch(name string) trend {
	s.watched = append(slices.DeleteFunc(s.watched, func(other string) bool { return other == name }), name)
	s.watched = slices.Delete(s.watched, 0, max(len(s.watched)-watchedMax, 0))
	return slices.Clone(s.byName[name])
}

// with adds a reading, and removes the readings that are too old. It reuses the memory of t.
func (t trend) with(r reading) trend {
	return append(slices.DeleteFunc(t, func(old reading) bool { return r.at.Sub(old.at) > historyLength }), r)
}

// rates returns how fast a value has grown per second. A counter begins anew when its partition is opened again.
func (t trend) rates(name string, value int) curve {
	c := curve{name: name}
	for i := 1; i < len(t); i++ {
		before, after := t[i-1], t[i]
		p := point{before.at, after.at, math.NaN()}
		if grown := after.values[value] - before.values[value]; before.known && after.known && grown >= 0 {
			p.value = float64(grown) / after.at.Sub(before.at).Seconds()
		}
		c.points = append(c.points, p)
	}
	return c
}

// levels returns a value as it was at each reading.
func (t trend) levels(name string, value int) curve {
	c := curve{name: name}
	for i, r := range t {
		p := point{r.at.Add(-trendStep), r.at, math.NaN()}
		if i > 0 {
			p.from = t[i-1].at
		}
		if r.known {
			p.value = float64(r.values[value])
		}
		c.points = append(c.points, p)
	}
	return c
}

func (t trend) throughputPlot(now time.Time) plot {
	return drawPlot(now, "Throughput", byteRateText, t.rates("appended", valueAppended), t.rates("read", valueRead))
}

// storePlot returns the throughput of all topics.
func (t *trends) storePlot(now time.Time) plot {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.store.throughputPlot(now)
}

// topicPlots returns the plots of a topic.
func (t *trends) topicPlots(now time.Time, name string) []plot {
	t.mu.Lock()
	past := t.topics.watch(name)
	t.mu.Unlock()
	return []plot{past.throughputPlot(now), drawPlot(now, "Offsets", rateText, past.rates("appended", valueEnds))}
}

// lagPlot returns the plot of a group's lag, which ends with the lag in g.
func (t *trends) lagPlot(now time.Time, g *groupState) plot {
	t.mu.Lock()
	past := t.groups.watch(g.Name)
	t.mu.Unlock()
	past = past.with(g.reading(now))
	return drawPlot(now, "Lag", func(v float64) string { return counted(int64(v), "offset", "offsets") },
		past.levels("total", valueLag), past.levels("blocked by a transaction", valueHeld))
}
