package clock

import (
	"math"
	"math/rand/v2"
	"testing"
	"time"
)

// machine has a clock that may be wrong after a boot, and a naive model that knows the true time. In the model, all
// running time counts for an age. The stops since the clock was last right count as one gap when it is right again.
type machine struct {
	t     *testing.T
	age   time.Duration
	clock *Clock

	truth   time.Time
	wrong   time.Duration
	aged    time.Duration // the sum of all that counts
	stopped time.Duration // does not count yet
	stamps  []stamp
}

type stamp struct {
	ms      int64
	aged    time.Duration
	isRight bool
	isLost  bool // No span has it, so it may expire late.
}

func (m *machine) now() time.Time { return m.truth.Add(m.wrong) }

func (m *machine) getTime() {
	m.wrong = 0
	m.aged += min(m.stopped, m.age/gapShare)
	m.stopped = 0
}

// live lets time pass, and notes a timestamp at its start and at its end.
func (m *machine) live(d time.Duration) {
	m.stamps = append(m.stamps, stamp{m.clock.Now(), m.aged, m.wrong == 0, false})
	for ; d > 0; d -= time.Minute {
		m.truth = m.truth.Add(time.Minute)
		m.aged += time.Minute
		m.clock.Look()
	}
	m.stamps = append(m.stamps, stamp{m.clock.Now(), m.aged, m.wrong == 0, false})
}

func (m *machine) check(seed uint64) {
	cutoff, tolerance := m.clock.Cutoff(m.age), m.age/50
	for _, s := range m.stamps {
		age, isOld := m.aged-s.aged, cutoff.IsOld(s.ms)
		isEarly := isOld && age < m.age-tolerance && s.ms > cutoff.Certain // TestCutoff checks Certain.
		isLate := !isOld && !s.isLost && age > m.age+tolerance && (s.isRight || (m.wrong == 0 && !cutoff.IsStray(s.ms)))
		if isEarly || isLate {
			m.t.Fatalf("seed %d: %+v has aged by %v of %v, and is old: %t\n%+v\n%v", seed, s, age, m.age, isOld, cutoff, m.clock.Spans())
		}
	}
}

func TestCutoff_RandomBoots(t *testing.T) {
	start := newWall().t
	for seed := range uint64(100) {
		random := rand.New(rand.NewPCG(seed, 0))
		pick := func(list ...time.Duration) time.Duration { return list[random.IntN(len(list))] }
		m := &machine{t: t, age: pick(day, 3*day), truth: start}
		m.clock = New(m.now)
		m.live(hour)
		lacksTime, neverGetsIt := 1+random.IntN(4), random.IntN(4) // in quarters of the boots
		for range 50 {
			spans := m.clock.Spans()
			if random.IntN(4) == 0 { // A crash loses the end of the run.
				lost := pick(time.Minute, SaveInterval)
				m.live(lost)
				m.stamps[len(m.stamps)-1].isLost = true
				m.aged -= lost
				m.stopped += lost
			}
			stop := pick(2*time.Minute, hour, day, 10*day)
			m.truth = m.truth.Add(stop)
			m.stopped += stop
			if random.IntN(4) < lacksTime {
				dates := []time.Time{time.Unix(0, 0), start.Add(-400 * day), time.Unix(0, 0)}
				m.wrong = dates[random.IntN(2+int(seed%2))].Add(pick(time.Second, 5*time.Minute)).Sub(m.truth)
			} else {
				m.getTime()
			}
			m.clock = New(m.now)
			m.clock.Resume(spans)
			m.live(pick(0, time.Minute, hour, hour, 10*hour))
			m.check(seed)
			if random.IntN(4) >= neverGetsIt {
				m.getTime()
				m.live(pick(time.Minute, hour, 10*hour))
				m.check(seed)
			}
		}
	}
}

// Two of three nodes have booted without the time. The one in 1970 was corrected, so only the other one has shown
// the timestamps.
func TestCutoff_StrayTimesOfEveryNode(t *testing.T) {
	w := newWall()
	now, ms := w.t.UnixMilli(), func(d time.Duration) int64 { return d.Milliseconds() }
	booted := func(at int64) Peer {
		spans := []Span{{math.MinInt64, now - ms(2*hour)}, {at, at + ms(hour)}, {now - ms(hour), now}}
		return Peer{Reading: &Reading{Now: now, Spans: spans}}
	}
	image := now - ms(400*day)
	c := New(w.now)
	c.Compare([]Peer{booted(1000), booted(image)}, 2)
	cutoff := c.Cutoff(day)
	for stamp, isOld := range map[int64]bool{image + 1000: false, now - ms(23*hour): false, now - ms(25*hour): true} {
		if cutoff.IsOld(stamp) != isOld {
			t.Errorf("%d is old: %t; %+v", stamp, !isOld, cutoff)
		}
	}
	c.Compare([]Peer{booted(1000), {}, {}, {}}, 3)
	if c.Cutoff(day).IsOld(now - ms(25*hour)) {
		t.Error("a minority has decided")
	}
}

// boot starts the machine again after a short stop, with a clock that is wrong by so much.
func (m *machine) boot(wrong time.Duration) {
	spans := m.clock.Spans()
	m.truth = m.truth.Add(2 * time.Minute)
	m.wrong = wrong
	m.clock = New(m.now)
	m.clock.Resume(spans)
}

func newMachine(t *testing.T, age time.Duration) *machine {
	m := &machine{t: t, age: age, truth: newWall().t}
	m.clock = New(m.now)
	m.live(3 * hour)
	return m
}

// Whatever a clock shows, each of its steps adds at most a tenth of the age.
func TestCutoff_NeverEarly(t *testing.T) {
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 1))
		pick := func(list ...time.Duration) time.Duration { return list[random.IntN(len(list))] }
		m := newMachine(t, day)
		image := m.truth.Add(-pick(2*day, 400*day))
		for range 14 {
			toImage := image.Sub(m.truth)
			in1970 := time.Unix(0, 0).Sub(m.truth)
			m.boot(pick(0, 0, 5*time.Minute, -2*hour, -12*hour, 400*day, in1970, toImage, toImage+hour, toImage+12*hour))
			m.aged += m.age / gapShare
			m.live(pick(time.Minute, hour, 5*hour))
			cutoff := m.clock.Cutoff(m.age)
			for _, s := range m.stamps {
				if age := m.aged - s.aged; cutoff.IsOld(s.ms) && age < m.age-m.age/50 {
					t.Fatalf("seed %d: %+v is old after at most %v\n%+v\n%v", seed, s, age, cutoff, m.clock.Spans())
				}
			}
		}
	}
}

// A new timestamp for a stray one begins the age again, so a timestamp must be stray at once or never.
func TestCutoff_StrayAtOnceOrNever(t *testing.T) {
	for behind, wantStray := range map[time.Duration]bool{2 * hour: false, 20 * hour: false, 30 * hour: true, 400 * day: true} {
		m := newMachine(t, day)
		m.live(2 * day)
		m.boot(-behind)
		stamp := m.clock.Now()
		m.getTime()
		for hours := range 23 {
			m.live(hour)
			if cutoff := m.clock.Cutoff(day); cutoff.IsStray(stamp) != wantStray || cutoff.IsOld(stamp) {
				t.Fatalf("%v behind, after %d hours: stray %t, old %t", behind, hours+1, cutoff.IsStray(stamp), cutoff.IsOld(stamp))
			}
		}
		m.live(2 * hour)
		if !m.clock.Cutoff(day).IsOld(stamp) {
			t.Errorf("%v behind, the timestamp is not old after 25 hours", behind)
		}
	}
}

func TestCutoff_MoreBootsThanSpans(t *testing.T) {
	m := newMachine(t, 5*day)
	first := m.clock.Now()
	for boots := range 2 * spansMax {
		m.boot(time.Unix(0, 0).Sub(m.truth))
		m.live(time.Minute)
		m.getTime()
		m.live(7 * time.Minute)
		elapsed := m.truth.Sub(time.UnixMilli(first))
		if boots%50 != 0 || (elapsed-m.age).Abs() < m.age/5 {
			continue
		}
		if isOld := m.clock.Cutoff(m.age).IsOld(first); isOld != (elapsed > m.age) {
			t.Fatalf("after %d boots in %v, the first timestamp is old: %t", boots, elapsed, isOld)
		}
	}
}

// One nanosecond is how a program says "at once".
func TestCutoff_TinyAgeAfterSetBack(t *testing.T) {
	now := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	c := New(func() time.Time { return now })
	c.Cutoff(time.Second)
	now = now.Add(-time.Hour)
	if got, want := c.Cutoff(time.Nanosecond).Certain, c.Cutoff(0).Certain; got != want {
		t.Errorf("the cutoff is %d, want that of the age 0, %d", got, want)
	}
}

// A producer stamps a record before it sends it, which may be before the store has started with the wrong clock.
func TestCutoff_StampedBeforeBootWithoutTime(t *testing.T) {
	for _, behind := range []time.Duration{2 * day, 8 * day, 400 * day} {
		m := newMachine(t, day)
		m.boot(-behind)
		stamp := m.clock.Now() - (5 * time.Second).Milliseconds()
		m.getTime()
		for hours := range 23 {
			m.live(hour)
			if cutoff := m.clock.Cutoff(day); cutoff.IsOld(stamp) {
				t.Fatalf("%v behind, the timestamp is old after %d hours: %+v", behind, hours+1, cutoff)
			}
		}
		m.live(2 * hour)
		if !m.clock.Cutoff(day).IsOld(stamp) {
			t.Errorf("%v behind, the timestamp is not old after 25 hours", behind)
		}
	}
}
