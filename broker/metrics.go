package broker

import (
	"reflect"
	"slices"
	"strings"
	"sync"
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

// Kafka's error codes are in this range. Others are counted as the first, UNKNOWN_SERVER_ERROR.
const (
	codeMin = -1
	codeMax = 190
)

// errorCounts counts the error codes in the responses of one API, wherever in them they are.
type errorCounts [codeMax - codeMin + 1]atomic.Int64

func (e *errorCounts) add(code int16) {
	if code < codeMin || code > codeMax {
		code = codeMin
	}
	if code != 0 {
		e[code-codeMin].Add(1)
	}
}

// addAll counts the codes of a response. Those of the hot path need no reflection.
func (e *errorCounts) addAll(resp kmsg.Response) {
	switch r := resp.(type) {
	case *kmsg.ProduceResponse:
		for i := range r.Topics {
			for k := range r.Topics[i].Partitions {
				e.add(r.Topics[i].Partitions[k].ErrorCode)
			}
		}
	case *kmsg.EndTxnResponse:
		e.add(r.ErrorCode)
	case *fetchResponse:
		e.add(r.ErrorCode)
		for i := range r.Topics {
			for k := range r.Topics[i].Partitions {
				e.add(r.Topics[i].Partitions[k].ErrorCode)
			}
		}
	case *shareFetchResponse:
		eachShareCode(r, func(code *int16, _ **string, _, _ *int32) { e.add(*code) })
	default:
		v := reflect.ValueOf(resp).Elem()
		responsePlaces()[v.Type()].count(v, e)
	}
}

// byCode returns the counts that are not zero, or nil.
func (e *errorCounts) byCode() (counts map[int16]int64) {
	for i := range e {
		if n := e[i].Load(); n > 0 {
			if counts == nil {
				counts = map[int16]int64{}
			}
			counts[int16(i+codeMin)] = n
		}
	}
	return counts
}

// codePlaces says where a structure of a response has error codes.
type codePlaces struct {
	codes []int // fields that are codes
	lists []listPlaces
}

// listPlaces is a field that is a list of structures with codes.
type listPlaces struct {
	field  int
	places *codePlaces
}

// responsePlaces has the codePlaces of every response, by its type.
var responsePlaces = sync.OnceValue(func() map[reflect.Type]*codePlaces {
	all := map[reflect.Type]*codePlaces{}
	for key := range int16(kmsg.MaxKey + 1) {
		if resp := kmsg.ResponseForKey(key); resp != nil {
			t := reflect.TypeOf(resp).Elem()
			all[t] = findPlaces(t)
		}
	}
	return all
})

// findPlaces returns nil for a structure without codes.
func findPlaces(t reflect.Type) *codePlaces {
	p := codePlaces{}
	for i := range t.NumField() {
		switch f := t.Field(i); {
		case f.Name == "ErrorCode":
			p.codes = append(p.codes, i)
		case f.Type.Kind() == reflect.Slice && f.Type.Elem().Kind() == reflect.Struct:
			if inner := findPlaces(f.Type.Elem()); inner != nil {
				p.lists = append(p.lists, listPlaces{i, inner})
			}
		}
	}
	if p.codes == nil && p.lists == nil {
		return nil
	}
	return &p
}

func (p *codePlaces) count(v reflect.Value, to *errorCounts) {
	if p == nil {
		return
	}
	for _, field := range p.codes {
		to.add(int16(v.Field(field).Int()))
	}
	for _, l := range p.lists {
		for list, i := v.Field(l.field), 0; i < list.Len(); i++ {
			l.places.count(list.Index(i), to)
		}
	}
}
