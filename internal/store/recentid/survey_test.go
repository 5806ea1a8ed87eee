package recentid

import (
	"math/rand/v2"
	"strconv"
	"testing"
	"time"
)

// Three runs send one id in each ms, to three partitions, and use each id again after two windows. The model is the list
// of their records.
func TestSurvey_Model(t *testing.T) {
	const window, tick = 3200, 100
	rng := rand.New(rand.NewPCG(1, 2))
	lengths := []int64{20 * window, window / 2, window / 4}
	var logs [3][]Original
	places := map[string]Place{}
	ages := map[string]int64{}
	var now int64
	for run, length := range lengths {
		for lived := range length {
			now++
			id, p := strconv.FormatInt(now%(2*window), 10), rng.Int32N(3)
			o := Original{Stamp: Stamp{uint64(run), lived}, ID: []byte(id), Offset: 2 * now, Timestamp: now}
			places[id] = Place{p, o.Offset}
			ages[id] = length - 1 - lived
			logs[p] = append(logs[p], o)
			if rng.IntN(10) == 0 { // a copy
				o.Offset++
				logs[p] = append(logs[p], o)
			}
		}
	}
	for wall, want := range map[int64]int{now: window, 0: window, now + window/2: window / 2} {
		s := NewSurvey(window * time.Millisecond)
		for p, originals := range logs {
			for _, o := range originals {
				s.Note(int32(p), &o)
				if s.listed > 3*window {
					t.Fatalf("the survey keeps %d ids", s.listed)
				}
			}
		}
		table := s.Finish(0, wall)
		if n := table.Count(); n > want+2 || n < want-tick {
			t.Errorf("at the wall time %d, %d ids count, want about %d", wall, n, want)
		}
		for passed := int64(0); passed < window/2; passed += 333 {
			table.Advance(passed)
			for id, age := range ages {
				place, found := table.Find(DigestOf(id))
				isWrong := found && (place != places[id] || age+passed > window+2*tick)
				if isWrong || (!found && age+passed <= window) {
					t.Fatalf("at the age %d, id %s is found: %t, at %v, and was stored at %v", age+passed, id, found, place, places[id])
				}
			}
		}
		table.RemoveFunc(func(Place) bool { return true })
		if table.Len() != 0 || table.Count() != 0 {
			t.Errorf("an empty table has %d ids, and counts %d", table.Len(), table.Count())
		}
	}
}
