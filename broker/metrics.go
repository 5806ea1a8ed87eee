package broker

import (
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Metrics has the counters and sizes of a Broker. Counters count since the start and never
// decrease. The store has its own: oncelog.Metrics.
type Metrics struct {
	Connections        int
	ConnectionsRefused int64 // because there were too many
	MemoryBytes        int   // that clients make the broker hold; see Options.MemoryMax
	ReceivedBytes      int64
	SentBytes          int64
	LoginsRefused      int64
	Requests           []RequestMetrics // by API, without those that were never used

	ConnectionsThrottled int            // that are not read now, because of a quota
	Quotas               []QuotaMetrics // one for each kind of quota

	// LimitRefusals counts what was refused at each limit of Options.Limits: "producers", "groups",
	// "transactional_ids", "partitions" and "decompressed_bytes".
	LimitRefusals map[string]int64
	// LimitUse has the part of each limit that is in use: "producers", "groups", "transactional_ids", "partitions"
	// and "connections". New ones are refused from 1 on. A kind without a limit is missing.
	LimitUse map[string]float64
}

// RequestMetrics are those of one API. The duration of a request ends when its response is sent,
// and includes the time for which it waits on purpose, as for records.
type RequestMetrics struct {
	API      string // as in "Produce"
	Count    int64
	Duration time.Duration // of all requests together
	Within   []Within      // how many took at most how long, ascending
	// Errors counts the error codes in the responses, those of each partition included; nil: none.
	Errors map[int16]int64
}

// Within is how many requests took at most Limit.
type Within struct {
	Limit time.Duration
	Count int64
}

// requestLimits are the limits of RequestMetrics.Within.
var requestLimits = [...]time.Duration{
	100 * time.Microsecond, 250 * time.Microsecond, 500 * time.Microsecond,
	time.Millisecond, 2500 * time.Microsecond, 5 * time.Millisecond, 10 * time.Millisecond, 25 * time.Millisecond, 50 * time.Millisecond,
	100 * time.Millisecond, 250 * time.Millisecond, 500 * time.Millisecond, time.Second, 5 * time.Second, 30 * time.Second,
}

// requestStats counts the requests of one API.
type requestStats struct {
	count, nanos atomic.Int64
	within       [len(requestLimits)]atomic.Int64 // those that took longer than the limit before
	errors       errorCounts
}

// done counts a request that has ended.
func (s *requestStats) done(began time.Time) {
	took := time.Since(began)
	s.count.Add(1)
	s.nanos.Add(int64(took))
	if i, _ := slices.BinarySearch(requestLimits[:], took); i < len(requestLimits) {
		s.within[i].Add(1)
	}
}

// Metrics returns the current metrics.
func (b *Broker) Metrics() Metrics {
	m := Metrics{ConnectionsRefused: b.refused.Load(), LoginsRefused: b.loginsRefused.Load(), ReceivedBytes: b.received.Load(), SentBytes: b.sent.Load()}
	b.mu.Lock()
	m.Connections = len(b.conns)
	b.mu.Unlock()
	m.MemoryBytes = b.account.Used()
	m.LimitRefusals = b.limitRefusals.ByName()
	m.LimitUse = b.role().limitUse()
	m.ConnectionsThrottled, m.Quotas = int(b.throttling.muted.Load()), b.quotaMetrics()
	for key, a := range b.apis {
		r := RequestMetrics{API: kmsg.NameForKey(key), Count: a.stats.count.Load(), Duration: time.Duration(a.stats.nanos.Load())}
		r.Errors = a.stats.errors.byCode()
		if r.Count == 0 && len(r.Errors) == 0 { // Errors are counted before a response is sent, and the request after.
			continue
		}
		sum := int64(0)
		for i, limit := range requestLimits {
			sum += a.stats.within[i].Load()
			r.Within = append(r.Within, Within{limit, min(sum, r.Count)})
		}
		m.Requests = append(m.Requests, r)
	}
	slices.SortFunc(m.Requests, func(a, b RequestMetrics) int { return strings.Compare(a.API, b.API) })
	return m
}
