package workload

import (
	"context"
	"errors"
	"io"
	"net"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/broker/brokertest"
	"github.com/oncelog/oncelog/internal/basics/poison"
	"github.com/oncelog/oncelog/internal/test/sample"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func small() Spec {
	return Spec{Topics: 1, Partitions: 3, Producers: 2, Groups: 1, Consumers: 1, Rate: 2000, Sizes: []Size{{100, 1}},
		DrainShare: 1, Length: 50 * time.Millisecond}
}

var patiently = Options{Timeout: 2 * time.Minute}

func storeTarget(t testing.TB) *Store {
	s, err := oncelog.Open("d", oncelog.Options{FS: oncelog.NewMemFS(), JournalBytes: 4 << 20})
	must(t, err)
	t.Cleanup(func() { must(t, s.Close(context.Background())) })
	return &Store{Store: s}
}

func brokerTarget(t *testing.T, address string, options ...kgo.Opt) *Broker {
	b := &Broker{Linger: time.Millisecond, Client: func(more ...kgo.Opt) (*kgo.Client, error) {
		return kgo.NewClient(append(append(more, kgo.SeedBrokers(address)), options...)...)
	}}
	var err error
	b.Admin, err = b.Client()
	must(t, err)
	t.Cleanup(b.Admin.Close)
	return b
}

// eachTarget runs a test on a store and on a broker.
func eachTarget(t *testing.T, test func(*testing.T, Target)) {
	t.Run("store", func(t *testing.T) { test(t, storeTarget(t)) })
	t.Run("broker", func(t *testing.T) {
		sample.Slow(t)
		b := brokertest.Start(t)
		test(t, brokerTarget(t, b.Addr()))
		for _, topic := range b.Store().Topics() {
			if strings.HasPrefix(topic.Name, "oncelog-bench") {
				t.Errorf("the topic %s remains", topic.Name)
			}
		}
	})
}

func runOne(t testing.TB, target Target, s Spec) *Result {
	t.Helper()
	results, err := Run(t.Context(), target, []Spec{s}, patiently)
	must(t, err)
	return &results[0]
}

func TestRun_EachGroupGetsEachRecord(t *testing.T) {
	eachTarget(t, func(t *testing.T, target Target) {
		plain := small()
		plain.Topics, plain.Groups, plain.Consumers, plain.Keys = 2, 2, 4, KeysAtRandom
		transactional := small()
		transactional.Transaction = 7
		transactional.Length = 150 * time.Millisecond // The other one must run as long.
		specs := []Spec{plain, transactional}
		results, err := Run(t.Context(), target, specs, Options{Timeout: patiently.Timeout, Pauses: true})
		must(t, err)
		for i, r := range results {
			acked, received := &r.Test.Acked, &r.Test.Received
			isLate := r.Origin == FromSend // A starved machine omits records.
			if (acked.Records < 200 && !isLate) || acked.Bytes != 100*acked.Records || received.Records != acked.Records*int64(specs[i].Groups) {
				t.Errorf("workload %d: %d records with %d bytes were acknowledged, and %d received", i, acked.Records, acked.Bytes, received.Records)
			}
			if r.Sent != acked.Records+int64(specs[i].Topics*specs[i].Producers) || r.Test.Pauses.Records == 0 {
				t.Errorf("workload %d: %d records were sent, and %d pauses measured", i, r.Sent, r.Test.Pauses.Records)
			}
		}
	})
}

func TestRun_Backlog(t *testing.T) {
	eachTarget(t, func(t *testing.T, target Target) {
		s := small()
		s.Backlog, s.Groups, s.LiveGroups = 3000*100, 2, 1
		r := runOne(t, target, s)
		if most := max(r.Filling.BacklogMax, r.Drain.BacklogMax); most < 2900 || r.CatchUp <= 0 || r.Filling.Acked.Records < 2900 {
			t.Errorf("the backlog had %d of %d records, and was drained in %v", most, r.Filling.Acked.Records, r.CatchUp)
		}
		// Only the live group is timed for the records of the backlog.
		var timed, acked int64
		for _, p := range []*Phase{&r.Filling, &r.Drain, &r.Test} {
			acked += p.Acked.Records
			if h := p.Received.Latency[FromDue]; h != nil {
				timed += h.TotalCount()
			}
		}
		if timed < acked || timed > 2*acked-r.Filling.Acked.Records {
			t.Errorf("%d arrivals of %d records were timed", timed, acked)
		}
	})
}

func TestRun_RateOutOfReach(t *testing.T) {
	sample.Slow(t)
	for _, rate := range []float64{0, RateMax} {
		s := small()
		s.Rate, s.Transaction = rate, 1
		if r := runOne(t, storeTarget(t), s); r.Origin != FromSend || r.Test.Acked.Records == 0 || r.Test.Received.Records != r.Test.Acked.Records {
			t.Errorf("rate %g: origin %d, with %d of %d records", rate, r.Origin, r.Test.Received.Records, r.Test.Acked.Records)
		}
	}
}

// heldConn reads nothing while its lock is held.
type heldConn struct {
	net.Conn
	held *sync.RWMutex
}

func (c heldConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.held.RLock()
	defer c.held.RUnlock()
	return n, err
}

// A transactional producer sends nothing during the pause, so only the due times can show it.
func TestRun_PausedBrokerShowsInPercentiles(t *testing.T) {
	sample.Slow(t)
	var held sync.RWMutex
	target := brokerTarget(t, brokertest.Start(t).Addr(), kgo.Dialer(func(ctx context.Context, network, address string) (net.Conn, error) {
		c, err := new(net.Dialer).DialContext(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return heldConn{c, &held}, nil
	}))
	s := small()
	s.Rate, s.Producers, s.Transaction, s.Length = 100, 1, 5, 3*time.Second
	o := patiently
	o.EachSecond = func(_ *Spec, r *Result) {
		if len(r.Seconds) == 1 {
			held.Lock()
			time.AfterFunc(time.Second, held.Unlock)
		}
	}
	results, err := Run(t.Context(), target, []Spec{s}, o)
	must(t, err)
	// A third of the records are due during the pause, and half of those wait for half a second or more.
	for _, f := range []*Figures{&results[0].Test.Acked, &results[0].Test.Received} {
		h := f.Latency[FromDue]
		if p90, p99 := time.Duration(h.ValueAtPercentile(90)), time.Duration(h.ValueAtPercentile(99)); p90 < time.Second/2 || p99 < 900*time.Millisecond {
			t.Errorf("p90 is %v, and p99 %v", p90, p99)
		}
	}
}

func TestRun_SilentBrokerIsNoViolation(t *testing.T) {
	sample.Slow(t)
	b, err := broker.Start("", broker.Options{})
	must(t, err)
	s := small()
	s.Length = time.Hour
	o := Options{Timeout: 500 * time.Millisecond}
	o.Progress = func(text string) {
		if strings.HasSuffix(text, "measuring") {
			must(t, b.Close(context.Background()))
		}
	}
	defer b.Close(context.Background())
	if _, err := Run(t.Context(), brokerTarget(t, b.Addr()), []Spec{s}, o); err == nil || errors.Is(err, ErrViolation) || errors.Is(err, io.EOF) {
		t.Errorf("got %v, want an error that blames no record", err)
	}
}

func TestRun_ReadRecordsAreDeleted(t *testing.T) {
	sample.Slow(t)
	for groups := range 2 {
		target := storeTarget(t)
		s := small()
		s.Rate, s.Partitions, s.Groups, s.Sizes, s.Length = 400, 1, groups, []Size{{256 << 10, 1}}, time.Hour
		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()
		o := patiently
		o.EachSecond = func(*Spec, *Result) {
			for _, topic := range target.Store.Topics() {
				if p, err := target.Store.Find(oncelog.TopicPartition{Topic: topic.Name}); err == nil && !strings.HasPrefix(topic.Name, "__") {
					if offsets, _ := p.Offsets(); offsets.LogStart > 0 {
						stop()
					}
				}
			}
		}
		if _, err := Run(ctx, target, []Spec{s}, o); !errors.Is(err, context.Canceled) {
			t.Errorf("with %d groups, nothing was deleted: %v", groups, err)
		}
	}
}

func TestRun_AllocatesNothingForARecord(t *testing.T) {
	sample.Slow(t)
	if poison.IsEnabled {
		t.Skip("not under the race detector")
	}
	s := small()
	s.Rate, s.Producers, s.Sizes, s.Keys, s.Transaction, s.Length = 0, 1, []Size{{10, 1}}, KeysInOrder, 50_000, 200*time.Millisecond
	var before, after runtime.MemStats
	o := patiently
	o.Progress = func(text string) {
		if strings.HasSuffix(text, "measuring") {
			runtime.ReadMemStats(&before)
		}
	}
	results, err := Run(t.Context(), storeTarget(t), []Spec{s}, o)
	must(t, err)
	runtime.ReadMemStats(&after)
	const constant = 2000 // Polls, batches and the histograms allocate a little.
	if n, records := int64(after.Mallocs-before.Mallocs), results[0].Test.Received.Records; n > constant+records/10 {
		t.Errorf("%d allocations for %d records", n, records)
	}
}

func TestLedger(t *testing.T) {
	type arrival struct {
		partition        int32
		offset, sequence int64
	}
	for name, c := range map[string]struct {
		arrivals    []arrival
		rebalances  bool
		want        string
		wantRepeats int64
	}{
		"all":                     {arrivals: []arrival{{1, 0, 2}, {0, 0, 0}, {0, 2, 1}}},
		"lost":                    {arrivals: []arrival{{0, 0, 0}, {0, 1, 2}}, want: "got 2 records, but 3 were acknowledged"},
		"out of order":            {arrivals: []arrival{{0, 0, 1}, {0, 1, 0}}, want: "record 0 of producer 0 twice or out of order"},
		"stored twice":            {arrivals: []arrival{{0, 0, 0}, {0, 1, 0}}, rebalances: true, want: "twice or out of order, at offset 1"},
		"stored in two places":    {arrivals: []arrival{{0, 0, 0}, {1, 0, 0}, {0, 1, 1}}, want: "some records twice, and others not at all"},
		"again":                   {arrivals: []arrival{{0, 0, 0}, {0, 0, 0}}, want: "twice or out of order"},
		"again after a rebalance": {arrivals: []arrival{{0, 0, 0}, {0, 0, 0}, {0, 1, 1}, {0, 2, 2}}, rebalances: true, wantRepeats: 1},
	} {
		s := small()
		s.Producers = 1
		l := newLoad(t.Context(), &s, nil, Options{}, nil)
		member := &consumer{load: l, group: l.topics[0].groups[0]}
		member.setJoined(true)
		p := l.producers[0]
		for range 3 {
			p.add(0, 0)
		}
		l.sent.Store(3)
		member.setJoined(!c.rebalances)
		var err error
		for _, a := range c.arrivals {
			err = errors.Join(err, member.receive(a.partition, a.offset, p.burst[a.sequence].appendTo(nil), 100))
		}
		if err == nil {
			err = member.group.verify()
		}
		isRight := err == nil
		if c.want != "" {
			isRight = errors.Is(err, ErrViolation) && strings.Contains(err.Error(), c.want)
		}
		if !isRight || l.repeats.Load() != c.wantRepeats {
			t.Errorf("%s: got %v and %d repeats, want %q and %d", name, err, l.repeats.Load(), c.want, c.wantRepeats)
		}
	}
}
