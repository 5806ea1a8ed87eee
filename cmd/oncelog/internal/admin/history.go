package admin

import (
	"math"
	"slices"
	"sync"
	"time"

	"github.com/oncelog/oncelog/broker"
)

// The history has a sample of the counters every historyStep, for historyLength.
const (
	historyStep   = 5 * time.Second
	historyLength = 10 * time.Minute
)

// history keeps the counters of the last minutes. It is safe for concurrent use.
type history struct {
	mu      sync.Mutex
	samples []sample // the oldest first
}

// sample has the counters that are plotted.
type sample struct {
	at                 time.Time
	received, sent     int64
	requests, errors   int64
	committed, aborted int64
	produce, endTxn    broker.RequestMetrics
}

func (h *history) add(b *broker.Broker, now time.Time) {
	m, transactions := b.Metrics(), b.Store().Transactions().Metrics()
	s := sample{at: now, received: m.ReceivedBytes, sent: m.SentBytes, committed: transactions.Committed, aborted: transactions.Aborted}
	for _, r := range m.Requests {
		s.requests += r.Count
		for _, n := range r.Errors {
			s.errors += n
		}
		switch r.API {
		case "Produce":
			s.produce = r
		case "EndTxn":
			s.endTxn = r
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.samples = append(slices.DeleteFunc(h.samples, func(old sample) bool { return now.Sub(old.at) > historyLength }), s)
}

// measure returns a value for the time between two samples, or NaN if there is none.
type measure func(before, after *sample) float64

// perSecond is the measure of a counter. Those of the store begin anew when a node changes its role.
func perSecond(counter func(*sample) int64) measure {
	return func(before, after *sample) float64 {
		if counter(after) < counter(before) {
			return math.NaN()
		}
		return float64(counter(after)-counter(before)) / after.at.Sub(before.at).Seconds()
	}
}

// percentile is the measure of the seconds within which a share of the requests was answered. It
// takes the requests of a bucket to be spread evenly, as Prometheus does.
func percentile(share float64, of func(*sample) *broker.RequestMetrics) measure {
	return func(before, after *sample) float64 {
		old, now := of(before), of(after)
		rank := share * float64(now.Count-old.Count)
		if rank <= 0 {
			return math.NaN()
		}
		var below, lower float64
		for i, w := range now.Within {
			within := float64(w.Count)
			if i < len(old.Within) {
				within -= float64(old.Within[i].Count)
			}
			if within >= rank {
				return lower + (w.Limit.Seconds()-lower)*(rank-below)/(within-below)
			}
			below, lower = within, w.Limit.Seconds()
		}
		return lower
	}
}

// point is the value for a span of time, or NaN if it is not known.
type point struct {
	from, to time.Time
	value    float64
}

// points returns the values of a measure, the oldest first.
func (h *history) points(of measure) (all []point) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for i := 1; i < len(h.samples); i++ {
		all = append(all, point{h.samples[i-1].at, h.samples[i].at, of(&h.samples[i-1], &h.samples[i])})
	}
	return all
}
