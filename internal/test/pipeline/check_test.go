package pipeline

import (
	"slices"
	"strings"
	"testing"
)

// TestCheck_Wrong changes one thing in a correct state, and expects the matching error.
func TestCheck_Wrong(t *testing.T) {
	for _, c := range []struct {
		name  string
		spoil func(*scene)
		want  string // in the error; "": none
	}{
		{"nothing", func(*scene) {}, ""},
		{"a record is lost", func(s *scene) { s.hide(0, 1) }, "is lost"},
		{"a record is in the log and not shown", func(s *scene) { s.out(0).Committed = slices.Delete(s.out(0).Committed, 1, 2) }, "is lost"},
		{"a record is doubled", func(s *scene) { s.show(1, s.out(0).Committed[1]) }, "is doubled"},
		{"of an aborted attempt", func(s *scene) { s.show(0, Found{Source: Source{0, 4}, Attempt: aborted}) }, "that was not committed"},
		{"of a refused attempt", func(s *scene) { s.show(0, Found{Source: Source{0, 4}, Attempt: refused}) }, "that was not committed"},
		{"of an attempt without a commit", func(s *scene) { s.show(0, Found{Source: Source{0, 4}, Attempt: cut}) }, "that was not committed"},
		{"of an unknown attempt", func(s *scene) { s.show(0, Found{Source: Source{0, 4}, Attempt: Attempt{9, 9, 9}}) }, "unknown attempt"},
		{"another order", func(s *scene) {
			s.hide(0, 1)
			s.hide(0, 0)
			s.show(0, Found{Source: Source{0, 2}, Attempt: second})
			s.show(0, Found{Source: Source{0, 0}, Attempt: first})
		}, "is shown behind"},
		{"shown at one level only", func(s *scene) { s.out(0).Committed[0].Offset++ }, "and not, or behind"},
		{"shown behind the last stable offset", func(s *scene) { s.recovered = false; s.out(0).LastStable = 1 }, "and not, or behind"},
		{"the last stable offset is stuck", func(s *scene) { s.out(0).LastStable-- }, "no transaction is ongoing"},
		{"the committed offset went back", func(s *scene) { s.state.Offsets[0] = 2 }, "a commit of 4 was acknowledged"},
		{"the committed offset is ahead", func(s *scene) { s.state.Offsets[0] = 6 }, "is lost"},
		{"a committed offset of an aborted attempt", func(s *scene) { s.state.Offsets[0] = 5 }, "which no attempt committed"},
		{"the output is ahead", func(s *scene) { s.show(0, Found{Source: Source{0, 4}, Attempt: open}) }, "and the committed offset is 4"},
		{"half of an attempt", func(s *scene) { s.show(0, Found{Source: Source{0, 4}, Attempt: open}) }, "is torn"},
		{"made of a record that is not there", func(s *scene) { s.state.Input[0] = 3 }, "in the output by"},
		{"input is lost", func(s *scene) { s.state.Input[0] = 5 }, "6 were acknowledged"},
		{"a reader saw another", func(s *scene) { s.notes = append(s.notes, Note{Kind: Seen, Attempt: cut, From: 0}) }, "a reader saw"},
		{"a reader saw what is not there", func(s *scene) { s.notes = append(s.notes, Note{Kind: Seen, Attempt: first, From: 99}) }, "a reader saw"},

		// Before recovery, some partitions can lack the marker of a decided transaction.
		{"killed: a decision in part of its partitions", func(s *scene) {
			s.recovered = false
			s.undecide()
			s.show(1, Found{Source: Source{0, 5}, Attempt: open})
		}, ""},
		{"killed: the offsets heard of it first", func(s *scene) { s.recovered = false; s.undecide(); s.state.Offsets[0] = 6 }, ""},
		{"killed: and a record of it is gone", func(s *scene) { s.recovered = false; s.undecide(); s.state.Offsets[0] = 6; s.hide(1, 2) }, "is lost"},
		{"killed: an acknowledged record is gone", func(s *scene) { s.recovered = false; s.hide(0, 0) }, "is lost"},
	} {
		t.Run(strings.ReplaceAll(c.name, " ", "-"), func(t *testing.T) {
			s := soundScene()
			c.spoil(s)
			err := s.plan.Check(s.state, s.notes, s.recovered)
			if c.want == "" && err != nil || c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)) {
				t.Errorf("got %v, want %q", err, c.want)
			}
		})
	}
}

// TestCheckSince_Missing: visible records and offsets must not disappear.
func TestCheckSince_Missing(t *testing.T) {
	for name, spoil := range map[string]func(*scene){
		"a record less":      func(s *scene) { s.hide(1, 1) },
		"another record":     func(s *scene) { s.out(0).Committed[0].Source.N = 7 },
		"input":              func(s *scene) { s.state.Input[0]-- },
		"committed offset":   func(s *scene) { s.state.Offsets[0]-- },
		"last stable offset": func(s *scene) { s.out(1).LastStable-- },
		"high watermark":     func(s *scene) { s.out(1).HighWatermark-- },
	} {
		s := soundScene()
		if err := s.state.CheckSince(soundScene().state); err != nil {
			t.Fatal(err)
		}
		if spoil(s); s.state.CheckSince(soundScene().state) == nil {
			t.Errorf("%s: no error", name)
		}
	}
}

// scene has the arguments of Check.
type scene struct {
	plan      *Plan
	state     *State
	notes     []Note
	recovered bool
}

// The attempts of a scene.
var (
	first   = Attempt{0, 0, 0} // committed
	aborted = Attempt{0, 0, 1}
	refused = Attempt{0, 0, 2}
	cut     = Attempt{0, 0, 3} // killed before the commit
	second  = Attempt{1, 0, 0} // committed
	open    = Attempt{1, 0, 1} // killed during the commit, which was not decided
)

// soundScene returns a correct scene: two attempts have processed four of six records,
// and the attempts for the other two were not committed.
func soundScene() *scene {
	p := &Plan{Input: Topic{Name: "in", Partitions: 1}, Outputs: []Topic{{Name: "out", Partitions: 2}}, Workers: 1}
	s := &scene{plan: p, recovered: true, state: &State{Input: []int64{6}, Offsets: []int64{4}}}
	s.state.Outputs = []Output{
		{Topic: "out"},
		{Topic: "out", Index: 1},
	}
	s.notes = append(s.notes, Note{Kind: Fed, Next: 6})
	try := func(a Attempt, from, next int64, shown bool, kinds ...NoteKind) {
		for _, kind := range append([]NoteKind{Begins, Covers}, kinds...) {
			s.notes = append(s.notes, Note{Kind: kind, Attempt: a, From: from, Next: next})
		}
		for n := from; n < next; n++ {
			f := Found{Source: Source{0, n}, Attempt: a}
			if shown {
				s.show(int(n%2), f)
			} else {
				s.add(int(n%2), f)
			}
		}
	}
	try(first, 0, 2, true, Commits, Committed)
	s.notes = append(s.notes, Note{Kind: Seen, Attempt: first, Partition: 1, From: 0})
	try(aborted, 2, 5, false, GivesUp)
	try(refused, 2, 5, false, Commits, Refused)
	try(cut, 2, 4, false)
	try(second, 2, 4, true, Commits, Committed)
	try(open, 4, 6, false, Commits)
	return s
}

func (s *scene) out(n int) *Output { return &s.state.Outputs[n] }

// add appends a record to an output partition, visible at ReadUncommitted only.
func (s *scene) add(n int, f Found) Found {
	o := s.out(n)
	f.Offset = o.HighWatermark
	o.HighWatermark++
	o.LastStable = o.HighWatermark
	o.Uncommitted = append(o.Uncommitted, f)
	return f
}

// show appends a record that is visible at both levels.
func (s *scene) show(n int, f Found) {
	s.out(n).Committed = append(s.out(n).Committed, s.add(n, f))
}

// hide removes the nth visible record of an output partition. After the last one, it
// removes the last uncommitted record.
func (s *scene) hide(n, nth int) {
	o := s.out(n)
	if nth == len(o.Committed) { // the last of ReadUncommitted
		o.Uncommitted = o.Uncommitted[:len(o.Uncommitted)-1]
		return
	}
	gone := o.Committed[nth]
	o.Committed = slices.Delete(o.Committed, nth, nth+1)
	o.Uncommitted = slices.DeleteFunc(o.Uncommitted, func(f Found) bool { return f == gone })
}

// undecide sets the last stable offsets as if the last attempt had no markers.
func (s *scene) undecide() {
	for n := range s.state.Outputs {
		o := s.out(n)
		o.LastStable = o.Uncommitted[len(o.Uncommitted)-1].Offset
	}
}
