package bench

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog/internal/measure/mainfigure"
)

// scripted returns a side whose rounds take a second, and have these values in order.
func scripted(name string, values []float64) namedSide {
	n := 0
	return namedSide{name: name, metric: unitWritten, side: &figure{measure: func(context.Context) (float64, error) {
		time.Sleep(time.Second)
		n++
		return values[(n-1)%len(values)], nil
	}}}
}

func TestRepeatUntilSteady(t *testing.T) {
	even, stall, wild := []float64{10}, []float64{10, 2, 10, 11, 10, 9}, []float64{5, 10}
	for name, c := range map[string]struct {
		engine, reference []float64
		seconds           time.Duration
		rounds            int
		noisy             bool
	}{
		"steady":               {even, even, 100, 3, false},
		"one stall":            {stall, even, 100, 6, false},
		"the reference stalls": {even, stall, 100, 6, false},
		"two stalls":           {[]float64{2, 2, 10, 10, 10, 10, 10, 10, 10}, even, 100, 9, false},
		"never steady":         {wild, even, 100, 12, true},
		"little time":          {stall, even, 9, 4, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			g := goal{metric: unitWritten, reference: "floor"}
			config := Config{Rounds: 3, pace: pace{least: 3, repeated: &g, repeatUntil: time.Now().Add(c.seconds * time.Second)}}
			var r Report
			if err := r.runRounds(t.Context(), &config, []goal{g}, scripted("engine", c.engine), scripted("floor", c.reference)); err != nil {
				t.Fatal(err)
			}
			row := r.Rows[0]
			if r.Results[0].Rounds != c.rounds || r.Results[1].Rounds != c.rounds || row.Noisy != c.noisy {
				t.Errorf("%s: %d rounds, noisy %t; want %d and %t", name, r.Results[0].Rounds, row.Noisy, c.rounds, c.noisy)
			}
			if row.MeasuredRange.Min != slices.Min(c.engine) || row.ReferenceRange.Min != slices.Min(c.reference) {
				t.Errorf("%s: the ranges %v and %v hide a round", name, row.MeasuredRange, row.ReferenceRange)
			}
		})
	}
}

// TestSuite_RepeatsMainFigures checks that each size of the suite has all main figures, and time to repeat them, unless
// the caller has chosen the rounds.
func TestSuite_RepeatsMainFigures(t *testing.T) {
	for size := range scales {
		for rounds, want := range map[int]int{0: len(mainfigure.All), 3: 0} {
			s := SuiteConfig{Profile: size, Base: Config{Rounds: rounds}}
			trials, err := s.trials()
			if err != nil {
				t.Fatal(err)
			}
			repeated := 0
			for i := range trials {
				if p := s.paceOf(trials[i:], time.Hour); p.repeated != nil && p.repeatUntil.After(p.until) {
					repeated++
				}
			}
			if repeated != want {
				t.Errorf("%s with Rounds %d: %d figures can be repeated, want %d", size, rounds, repeated, want)
			}
		}
	}
}

// TestSuite_TimeToRepeatOneGroup checks that a figure is also repeated if no other trial can give up time for it.
func TestSuite_TimeToRepeatOneGroup(t *testing.T) {
	e, err := SuiteConfig{Only: []string{bulkGroup}}.Estimate()
	if want := 12 * 2 * time.Second; err != nil || e.Time < want {
		t.Errorf("%v, %v; want at least %v", e, err, want)
	}
}
