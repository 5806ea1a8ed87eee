package quota

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"time"
)

var start = time.Unix(1e9, 0)

func newMeter() *Meter { return NewMeter(Windows{11, time.Second}, Windows{11, time.Second}) }

func budgetOf(kind Kind, limit float64) Budget {
	return Budget{Kind: kind, User: "hr", Limit: limit}
}

// flood lets connections send as soon as their throttle times end, for two minutes. It returns the amount that
// was accepted in each second.
func flood(connections int, send func(connection int, now time.Time) (accepted float64, throttle time.Duration)) (seconds [120]float64) {
	next := make([]time.Duration, connections)
	for at := time.Duration(0); at < 2*time.Minute; at = slices.Min(next) {
		accepted, throttle := send(slices.Index(next, at), start.Add(at))
		seconds[at/time.Second] += accepted
		next[slices.Index(next, at)] = at + throttle + 50*time.Microsecond
	}
	return seconds
}

// TestMeter_Flood: a client that sends all that it can gets its quota within 10% over any 30 seconds, the first
// ones included, as long as one round of its requests is not above a second's quota.
func TestMeter_Flood(t *testing.T) {
	const limit = 1e6
	for _, c := range []struct {
		connections int
		size        float64
	}{{1, 2000}, {1, 1e6}, {6, 64 << 10}, {50, 16 << 10}} {
		produce, fetch, m := budgetOf(Produce, limit), budgetOf(Fetch, limit), newMeter()
		produced := flood(c.connections, func(_ int, now time.Time) (float64, time.Duration) {
			return c.size, m.Charge(produce, c.size, now)
		})
		m = newMeter()
		tickets := make([]Ticket, c.connections)
		fetched := flood(c.connections, func(i int, now time.Time) (float64, time.Duration) {
			return fetchOnce(m, &tickets[i], fetch, now, func(portion float64) float64 { return min(50*c.size, portion) })
		})
		for kind, seconds := range [][120]float64{Produce: produced, Fetch: fetched} {
			for from := range 90 {
				sum := 0.0
				for _, amount := range seconds[from : from+30] {
					sum += amount
				}
				if share := sum / 30 / limit; share < 0.9 || share > 1.1 {
					t.Fatalf("%v, %+v: %.2f of the quota from second %d on", Kind(kind), c, share, from)
				}
			}
		}
		if got := m.Throttled(start.Add(2 * time.Minute)); len(got) != 1 || math.Abs(got[0].Rate/limit-1) > 0.2 {
			t.Errorf("%+v: the report is %+v", c, got)
		}
	}
}

// step is a use at a second, with the throttle time that it must get.
type step struct {
	second, limit, amount float64
	want                  time.Duration
}

func TestMeter_ThrottleTimes(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct {
		kind  Kind
		admit bool
		steps []step
	}{
		"a new client has one window":  {Produce, false, []step{{0, 100, 100, 0}, {0, 100, 50, s / 2}, {0.5, 100, 100, s}}},
		"Kafka's burst is earned":      {Produce, false, []step{{0, 100, 1, 0}, {60, 100, 1000, 0}, {60, 100, 100, s}}},
		"the debt is bounded":          {Produce, false, []step{{0, 1, 1e9, 300 * s}, {0, 1, 1e9, 300 * s}, {301, 1, 1, 0}}},
		"a lower quota ends the burst": {Produce, false, []step{{0, 1e6, 0, 0}, {60, 100, 300, 2 * s}}},
		"a higher quota keeps a debt":  {Produce, false, []step{{0, 10, 1010, 100 * s}, {0, 1000, 0, s}}},
		"a clock that was read early":  {Produce, false, []step{{5, 100, 100, 0}, {0, 100, 0, 0}, {5, 100, 100, s}}},
		"request time waits a window":  {RequestTime, false, []step{{0, 1, 500, s}, {9.5, 1, 0, s / 2}, {10, 1, 0, 0}}},
		// The example of KIP-599, with a burst of 55: 80 partitions leave a debt of 25, which takes 5 s.
		"mutations":            {Mutations, true, []step{{0, 5, 80, 0}, {0, 5, 1, 5 * s}, {3, 5, 1, 2 * s}, {5, 5, 1000, 0}}},
		"mutations, tiny rate": {Mutations, false, []step{{0, 1e-300, 1, math.MaxInt32 * time.Millisecond}}},
		"connections":          {Connections, true, []step{{0, 2, 20, 0}, {0, 2, 1, s / 2}, {0.5, 2, 1, 0}}},
	} {
		m, want := newMeter(), Throttles{}
		for i, x := range c.steps {
			use := m.Charge
			if c.admit {
				use = m.Admit
			}
			if got := use(budgetOf(c.kind, x.limit), x.amount, start.Add(time.Duration(x.second*1e9))); got != x.want {
				t.Errorf("%s, step %d: throttled for %v, want %v", name, i, got, x.want)
			}
			if x.want > 0 {
				want.Count, want.Duration = want.Count+1, want.Duration+x.want
			}
		}
		if got := m.Totals()[c.kind]; got != want {
			t.Errorf("%s: the totals are %+v, want %+v", name, got, want)
		}
	}
}

func TestMeter_Windows(t *testing.T) {
	m, later := NewMeter(Windows{3, 5 * time.Second}, Windows{2, 7 * time.Second}), start.Add(time.Minute)
	m.Record(budgetOf(Produce, 1), 0, start)
	got := []time.Duration{m.Charge(budgetOf(Produce, 1), 20, later), m.Charge(budgetOf(RequestTime, 1), 20, later),
		m.Charge(budgetOf(Mutations, 1), 20, later)}
	if want := []time.Duration{10 * time.Second, 5 * time.Second, 6 * time.Second}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// TestMeter_InventedNames: invented names fill a bounded room, and then share one budget. They take no room from
// other users, and erase no debt.
func TestMeter_InventedNames(t *testing.T) {
	table := altered(t, nil, entryOf("user,client-id", set(Produce, 100)), entryOf("user", set(Fetch, 100)),
		entryOf("user=vip", set(Fetch, 100)), entryOf("ip", set(Connections, 1)))
	m := newMeter()
	charge := func(kind Kind, c Client, amount float64, now time.Time) time.Duration {
		b, _ := table.Of(kind, c)
		return m.Charge(b, amount, now)
	}
	charge(Produce, Client{"greedy", "debtor"}, 20_100, start)
	free := 0
	for i := range 3 * clientIDsMax {
		if charge(Produce, Client{"greedy", fmt.Sprint(i)}, 100, start) == 0 {
			free++
		}
	}
	if free != clientIDsMax || len(m.accounts) != clientIDsMax+1 || charge(Produce, Client{"other", "app"}, 100, start) > 0 {
		t.Errorf("%d client ids were not throttled, and there are %d accounts", free, len(m.accounts))
	}
	for i := range 2 * accountsMax {
		charge(Produce, Client{fmt.Sprint(i), "app"}, 100, start)
		charge(Fetch, Client{fmt.Sprint(i), "app"}, 100, start)
		b, _ := table.OfAddress(fmt.Sprintf("10.0.%d.%d", i>>8, i&255))
		m.Admit(b, 1, start)
	}
	if len(m.accounts) > 3*accountsMax+int(Kinds) || charge(Fetch, Client{"vip", ""}, 100, start) > 0 ||
		charge(Fetch, Client{"late", ""}, 1, start) == 0 {
		t.Errorf("there are %d accounts, or the wrong users share one", len(m.accounts))
	}
	if list := m.Throttled(start); !list[0].Others || len(list) > throttledsMax {
		t.Errorf("the report begins with %+v, and has %d entries", list[0], len(list))
	}
	later := start.Add(20 * time.Second)
	if got := charge(Produce, Client{"greedy", "new"}, 100, later); got > 0 || len(m.accounts) > 10 {
		t.Errorf("idle accounts make no room: throttled for %v, with %d accounts", got, len(m.accounts))
	}
	if got := charge(Produce, Client{"greedy", "debtor"}, 0, later); got != 180*time.Second {
		t.Errorf("the debtor is throttled for %v, want 3m0s", got)
	}
	later = later.Add(2 * idleMax)
	if charge(Fetch, Client{"vip", ""}, 0, later); len(m.accounts) != 1 || len(m.clientIDs) != 0 ||
		m.counts != [classes]int{fixed: 1} || m.Throttled(later) != nil {
		t.Errorf("idle accounts remain: %v, %v", m.counts, m.clientIDs)
	}
}

func TestMeter_NoAllocation(t *testing.T) {
	table, m := altered(t, nil, entryOf("user,client-id", set(Produce, 100))), newMeter()
	if n := testing.AllocsPerRun(100, func() {
		b, _ := table.Of(Produce, Client{"hr", "app"})
		m.Charge(b, 100, start)
	}); n > 0 {
		t.Errorf("a charge allocates %v times", n)
	}
}
