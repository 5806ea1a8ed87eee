package differential

import (
	"bytes"
	"fmt"
	"maps"
	"slices"

	"github.com/oncelog/oncelog/internal/test/replay"
)

// shrinker looks for a shorter sequence with the same kind of difference.
type shrinker struct {
	run   *Run
	best  *trial
	found finding // of best
	left  int     // trials
	err   error
}

// shows plays a sequence, and keeps it if it has the difference.
func (s *shrinker) shows(candidate sequence) bool {
	if s.left <= 0 || s.err != nil {
		return false
	}
	s.left--
	var t *trial
	t, s.err = s.run.try(candidate, false)
	i := slices.IndexFunc(t.findings, func(f finding) bool { return f.kind() == s.found.kind() })
	if i >= 0 {
		s.best, s.found = t, t.findings[i]
	}
	return i >= 0
}

// sequence returns the best sequence up to the difference.
func (s *shrinker) sequence() sequence {
	q := s.best.sequence
	q.moves, q.replaced = slices.Clone(q.moves[:s.found.moves]), maps.Clone(q.replaced)
	return q
}

// without plays the sequence without some of its moves.
func (s *shrinker) without(from, to int) bool {
	q := s.sequence()
	q.moves = slices.Delete(q.moves, from, to)
	return s.shows(q)
}

// dropMoves removes ever shorter runs of moves, beginning with all but the last.
func (s *shrinker) dropMoves() {
	for size := s.found.moves - 1; size > 0; size = min(size/2+size%2, size-1) {
		for from := 0; from < s.found.moves-1; {
			if !s.without(from, min(from+size, s.found.moves-1)) {
				from += size
			}
		}
	}
}

// dropElements removes elements from the lists of requests, beginning with the last request.
func (s *shrinker) dropElements() {
	for i := s.found.steps - 1; i >= 0; i-- {
		for n := 0; i < s.found.steps && s.left > 0; {
			candidates := smaller(at(s.best.steps[i], "request"))
			if n >= len(candidates) {
				break
			}
			q := s.sequence()
			if q.replaced == nil {
				q.replaced = map[int]object{}
			}
			if q.replaced[i] = candidates[n].(object); !s.shows(q) {
				n++
			}
		}
	}
}

// smaller returns the copies of a value that lack one element of a list with several.
func smaller(v any) (all []any) {
	switch v := v.(type) {
	case object:
		for _, name := range slices.Sorted(maps.Keys(v)) {
			for _, field := range smaller(v[name]) {
				o := maps.Clone(v)
				o[name] = field
				all = append(all, o)
			}
		}
	case []any:
		for i := 0; i < len(v) && len(v) > 1; i++ {
			all = append(all, slices.Delete(slices.Clone(v), i, i+1))
		}
		for i := range v {
			for _, e := range smaller(v[i]) {
				list := slices.Clone(v)
				list[i] = e
				all = append(all, list)
			}
		}
	}
	return all
}

// recording returns the file with the steps up to the difference, and the topics that they need.
func (s *shrinker) recording() []byte {
	r := object{
		"shows":   fmt.Sprintf("%s v%v %s", s.found.api, s.found.version, s.found.Difference),
		"profile": replay.Guarded, "strict": true, "steps": s.best.steps[:s.found.steps],
	}
	text, needed := replay.Format(object{"steps": r["steps"]}), maps.Clone(topics)
	maps.DeleteFunc(needed, func(name string, _ any) bool {
		return !bytes.Contains(text, []byte(name+`"`)) && !bytes.Contains(text, []byte(name+`.id"`))
	})
	if len(needed) > 0 {
		r["topics"] = needed
	}
	return replay.Format(r)
}
