package ledger

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
)

// endless is an offset after all events.
const endless = math.MaxInt64

// effect is something that must seem to happen at one instant: a transaction, a foreign write or a lookup.
type effect struct {
	name   string
	reads  []step // the values that others have written, one for each row
	writes []step // the last value for each row

	// An effect precedes all whose from is above its until. Both are offsets of the events.
	from, until int64
	after       []*effect // It also follows these.
	isOptional  bool      // It may not have happened.

	// The rest belongs to the search.
	seen, made []*version // of the reads and of the writes
	rivals     []*effect  // These may have to precede it, although the values do not show that.
	hash       uint64
	isPlaced   bool
}

func find(steps []step, r row) int {
	return slices.IndexFunc(steps, func(s step) bool { return s.Row == r })
}

// add adds the next steps of a transaction. A read must show the transaction's own put, or else repeat an earlier read.
func (e *effect) add(steps []step) error {
	for _, s := range steps {
		known := e.reads
		if s.IsPut || find(e.writes, s.Row) >= 0 {
			known = e.writes
		}
		switch i := find(known, s.Row); {
		case i < 0 && s.IsPut:
			e.writes = append(e.writes, s)
		case i < 0:
			e.reads = append(e.reads, s)
		case s.IsPut:
			known[i] = s
		case known[i].Value != s.Value:
			return brokenf("no serial order has %s: it has read %q for %v after %q", e.name, s.Value, s.Row, known[i].Value)
		}
	}
	return nil
}

// version is one value of a row. The version of an absent row is nil.
type version struct {
	value   string
	writer  *effect
	readers []*effect
}

func (v *version) String() string {
	if v == nil {
		return "absent"
	}
	return v.value
}

// isAnchored reports whether the effect has read a value of the row. That fixes its place among the writes of the row.
func (e *effect) isAnchored(r row) bool {
	i := find(e.reads, r)
	return i >= 0 && e.seen[i] != nil
}

// choicesMax limits the search, which needs less than one choice for each transaction.
const choicesMax = 1_000_000

// search replays effects one by one on a naive table.
//
// Values are unique, so a read of a value names the write that it follows, and most effects can be placed as soon as their
// reads match. But a read of an absent row and a blind write fit in many places. Where two such effects overlap, the search
// tries each, and remembers the positions that have led nowhere. The short bounds of the effects keep it about linear.
type search struct {
	effects []*effect // sorted by from
	order   []*effect // those that are placed
	failed  map[position]bool
	choices int

	deepest int    // the longest order that has led nowhere
	reasons string // why it has
}

// position is the state of the replay.
type position struct {
	table  [rows]*version
	placed uint64 // the hashes of the placed effects, combined
}

// findOrder returns an error unless the effects have a serial order. It also returns how many choices it has tried.
func findOrder(effects []*effect) (choices int, err error) {
	if err := link(effects); err != nil {
		return 0, err
	}
	// A write that may not have happened matters only if its value was read, or if it deletes its row.
	effects = slices.DeleteFunc(slices.Clone(effects), func(e *effect) bool { return e.isOptional && e.made[0] != nil })
	slices.SortStableFunc(effects, func(a, b *effect) int { return cmp.Compare(a.from, b.from) })
	findRivals(effects)
	s := &search{effects: effects, failed: map[position]bool{}, deepest: -1}
	switch {
	case s.replay(position{}, nil, 0):
		return s.choices, nil
	case s.choices > choicesMax:
		return s.choices, brokenf("no serial order was found in %d choices; the longest cannot go on with%s", choicesMax, s.reasons)
	}
	return s.choices, brokenf("no serial order exists; the longest has %d of %d effects, and cannot go on with%s", s.deepest, len(effects), s.reasons)
}

// link finds the write of each value that was read, and narrows the bounds of the effects that write nothing.
func link(effects []*effect) error {
	versions := map[step]*version{}
	for _, e := range effects {
		e.hash = rand.Uint64()
		for _, w := range e.writes {
			var v *version
			if w.Value != "" {
				v = &version{value: w.Value, writer: e}
				versions[step{Row: w.Row, Value: w.Value}] = v
			}
			e.made = append(e.made, v)
		}
	}
	for _, e := range effects {
		for _, r := range e.reads {
			v := versions[r]
			e.seen = append(e.seen, v)
			if r.Value == "" {
				continue
			}
			if v == nil {
				return brokenf("%s has read %q for %v, which was never committed or is lost", e.name, r.Value, r.Row)
			}
			v.readers = append(v.readers, e)
			v.writer.isOptional = false
			e.after = append(e.after, v.writer)
		}
		if len(e.writes) == 0 {
			for _, earlier := range e.after {
				e.from = max(e.from, min(earlier.from, e.until))
			}
		}
	}
	return nil
}

// findRivals gives each effect that writes a row without an anchor the overlapping effects that use the row without one.
func findRivals(sorted []*effect) {
	for r := range rows {
		var loose []*effect // those that may overlap the next one
		for _, e := range sorted {
			writes := find(e.writes, r) >= 0
			if e.isAnchored(r) || (!writes && find(e.reads, r) < 0) {
				continue
			}
			loose = slices.DeleteFunc(loose, func(other *effect) bool { return other.until < e.from })
			for _, other := range loose {
				if writes {
					e.rivals = append(e.rivals, other)
				}
				if find(other.writes, r) >= 0 {
					other.rivals = append(other.rivals, e)
				}
			}
			loose = append(loose, e)
		}
	}
}

func isWaiting(e *effect) bool { return !e.isPlaced }

// obstacle returns why an effect cannot come next, and the row that causes that. The text is empty if it can.
func (p *position) obstacle(e *effect) (string, row) {
	for i, r := range e.reads {
		if p.table[r.Row] != e.seen[i] {
			return "has not read the present value of", r.Row
		}
	}
	for _, w := range e.writes {
		v := p.table[w.Row]
		if v != nil && slices.ContainsFunc(v.readers, func(other *effect) bool { return other != e && !other.isPlaced }) {
			return "overwrites what another has yet to read in", w.Row
		}
	}
	if slices.ContainsFunc(e.after, isWaiting) {
		return "must follow an earlier commit, for example of", e.reads[0].Row
	}
	return "", 0
}

func (p *position) allows(e *effect) bool {
	reason, _ := p.obstacle(e)
	return reason == ""
}

// place appends an effect to the order, and returns the position after it.
func (s *search) place(p position, e *effect, happens bool) position {
	e.isPlaced = true
	s.order = append(s.order, e)
	p.placed ^= e.hash
	for i, w := range e.writes {
		if happens {
			p.table[w.Row] = e.made[i]
		}
	}
	return p
}

// replay reports whether the order can be completed. candidates has the effects before next that may not be placed yet.
func (s *search) replay(p position, candidates []*effect, next int) bool {
	for {
		candidates = slices.DeleteFunc(candidates, func(e *effect) bool { return e.isPlaced })
		var until int64 = endless
		for _, e := range candidates {
			until = min(until, e.until)
		}
		for ; next < len(s.effects) && s.effects[next].from <= until; next++ {
			candidates = append(candidates, s.effects[next])
			until = min(until, s.effects[next].until)
		}
		if len(candidates) == 0 {
			return true
		}
		placed := len(s.order)
		for _, e := range candidates {
			if !e.isOptional && p.allows(e) && !slices.ContainsFunc(e.rivals, isWaiting) {
				p = s.place(p, e, true)
			}
		}
		if len(s.order) == placed {
			return s.choose(p, candidates, next, until)
		}
	}
}

// choose tries each candidate as the next effect. The bounds of one of them end at until.
func (s *search) choose(p position, candidates []*effect, next int, until int64) bool {
	if s.failed[p] || s.choices > choicesMax {
		return false
	}
	placed := len(s.order)
	try := func(e *effect, happens bool) bool {
		s.choices++
		if s.replay(s.place(p, e, happens), slices.Clone(candidates), next) {
			return true
		}
		for _, undone := range s.order[placed:] {
			undone.isPlaced = false
		}
		s.order = s.order[:placed]
		return false
	}
	slices.SortStableFunc(candidates, func(a, b *effect) int { return cmp.Compare(a.until, b.until) })
	for _, e := range candidates {
		if e.isOptional && e.until == until && try(e, false) {
			return true
		}
		if p.allows(e) && try(e, true) {
			return true
		}
	}
	s.failed[p] = true
	if placed > s.deepest {
		s.deepest = placed
		s.reasons = p.explain(candidates)
	}
	return false
}

// explain says why the first few candidates cannot come next.
func (p *position) explain(candidates []*effect) string {
	var text strings.Builder
	for _, e := range candidates[:min(len(candidates), 8)] {
		if reason, r := p.obstacle(e); reason != "" {
			fmt.Fprintf(&text, "\n%s, between the offsets %d and %d, which %s %v (%v); reads %v, writes %v",
				e.name, e.from, e.until, reason, r, p.table[r], e.reads, e.writes)
		}
	}
	return text.String()
}
