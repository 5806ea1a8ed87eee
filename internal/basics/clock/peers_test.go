package clock

import (
	"math"
	"slices"
	"testing"
	"time"
)

func TestCompare_MajorityDecides(t *testing.T) {
	w := newWall()
	now := w.t.UnixMilli()
	ahead := func(d time.Duration) Peer {
		at := now + d.Milliseconds()
		return Peer{Reading: &Reading{Now: at, Spans: []Span{{math.MinInt64, at}}}}
	}
	const nothingExpires = -100 * 365 * day
	for name, c := range map[string]struct {
		peers      []Peer
		majority   int
		ago        time.Duration // of one day, from the own time
		correction time.Duration
	}{
		"all agree":                  {[]Peer{ahead(0), ahead(0)}, 2, -day, 0},
		"a peer is ahead":            {[]Peer{ahead(9 * day), ahead(0)}, 2, -day, 0},
		"a peer is behind":           {[]Peer{ahead(-9 * day), ahead(0)}, 2, -day, 0},
		"this node is ahead":         {[]Peer{ahead(-9 * day), ahead(-9 * day)}, 2, -10 * day, 0},
		"this node is behind":        {[]Peer{ahead(9 * day), ahead(9 * day)}, 2, 8 * day, 9 * day},
		"behind by a second":         {[]Peer{ahead(time.Second), ahead(time.Second)}, 2, -day, 0},
		"two of five are ahead":      {[]Peer{ahead(9 * day), ahead(9 * day), ahead(0), ahead(0)}, 3, -day, 0},
		"one unheard and one ahead":  {[]Peer{{}, ahead(9 * day)}, 2, -day, 9 * day},
		"one unheard and one behind": {[]Peer{{}, ahead(-9 * day)}, 2, -10 * day, 0},
		"no peer was heard":          {[]Peer{{}, {}}, 2, nothingExpires, 0},
		"the peers report no clocks": {nil, 2, -day, 0},
	} {
		clock := New(w.now)
		clock.Compare(c.peers, c.majority)
		got := max(clock.Cutoff(day).Certain, now+nothingExpires.Milliseconds())
		if want := now + c.ago.Milliseconds(); got != want || !clock.Time().Equal(w.t.Add(c.correction)) {
			t.Errorf("%s: a day ago is %d, want %d; the correction is %v, want %v", name, got, want, clock.Correction(), c.correction)
		}
	}
}

func TestReading_KeepsTheLargestGaps(t *testing.T) {
	w := newWall()
	c, written := New(w.now), w.t.UnixMilli()
	c.Resume(nil)
	w.t = w.t.Add(400 * day)
	for range 3 * readingSpansMax {
		w.live(c, time.Minute)
		w.t = w.t.Add(5 * time.Minute)
	}
	spans := c.Reading().Spans
	if len(spans) != readingSpansMax || spans[len(spans)-1].To != w.t.UnixMilli() || ago(spans, 365*day) >= written {
		t.Fatalf("a pause of 400 days counts in full, or the spans do not end now: %v", spans)
	}
}

func TestCompare_TakesThePastOnlyFromAClockThatAgrees(t *testing.T) {
	w := newWall()
	now := w.t.UnixMilli()
	c := New(w.now)
	c.Resume(UnknownPast())
	known := []Span{{math.MinInt64, now - 5_000_000}, {now - 1_000_000, now}}
	wrong := Peer{Reading: &Reading{Now: now + 9_000_000, Spans: []Span{{math.MinInt64, now + 9_000_000}}}}
	c.Compare([]Peer{wrong, {Reading: c.Reading()}, {Reading: &Reading{Now: now, Spans: known}}}, 3)
	if got := c.Spans(); !slices.Equal(got, known) {
		t.Fatalf("the spans are %v, want %v", got, known)
	}
}

func TestTime_DoesNotFollowAStepBackBeforeThePeersAreCompared(t *testing.T) {
	w := newWall()
	c, right := New(w.now), w.t
	peer := Peer{Reading: &Reading{Now: right.UnixMilli()}}
	c.Compare([]Peer{peer, peer}, 2)
	w.t = w.t.Add(-400 * day)
	if got := c.Time(); right.Sub(got) > correctionMin {
		t.Errorf("before the next comparison the time is %v, want about %v", got, right)
	}
	if c.Compare([]Peer{peer, peer}, 2); !c.Time().Equal(right) {
		t.Errorf("after it the time is %v, want %v", c.Time(), right)
	}
}

// The only voter that was heard is replaced. The clock is still behind, although no reading shows that.
func TestCompare_KeepsCorrectionWithoutMajority(t *testing.T) {
	now := time.UnixMilli(1 << 40)
	c := New(func() time.Time { return now })
	ahead := func(d time.Duration) Peer { return Peer{Reading: &Reading{Now: now.Add(d).UnixMilli()}} }
	for i, step := range []struct {
		peers []Peer
		want  time.Duration
	}{{[]Peer{{}, ahead(time.Hour)}, time.Hour}, {[]Peer{{}}, time.Hour}, {[]Peer{ahead(0)}, 0}} {
		if c.Compare(step.peers, 2); c.Correction() != step.want {
			t.Errorf("step %d: the correction is %v, want %v", i, c.Correction(), step.want)
		}
	}
}
