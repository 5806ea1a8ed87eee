package costs

import (
	"maps"
	"strings"
	"testing"
)

func TestCheckGrowth(t *testing.T) {
	for _, c := range []struct {
		name         string
		needs        needs
		column       int
		usual, large int64
		fails        bool
	}{
		{"constant", needs{}, calls, 100, 110, false},
		{"linear without a need", needs{touches: groups}, calls, 20, 200, true},
		{"from nothing", needs{}, flushes, 0, 1, true},
		{"linear", needs{touches: partitions}, reads, 100, 1000, false},
		{"quadratic", needs{touches: partitions}, reads, 100, 10_000, true},
		{"a longer list", needs{lists: partitions}, written, 10_000, 100_000, false},
		{"a call for each entry of a list", needs{lists: partitions}, calls, 20, 200, true},
		{"a short loop", needs{}, statements, 200_000, 203_600, true},
		{"a declared loop", needs{walks: partitions}, statements, 20_000, 200_000, false},
		{"a loop in a declared loop", needs{walks: partitions}, statements, 20_000, 2_000_000, true},
		{"a timer for each turn of a declared loop", needs{walks: partitions}, wakeups, 20, 200, true},
		{"not counted", needs{}, allocs, unknown, unknown, false},
	} {
		var usual, large counts
		usual[c.column], large[c.column] = c.usual, c.large
		if v := c.needs.checkGrowth(partitions, usual, large); (v != verdict{}) != c.fails {
			t.Errorf("%s: the verdict is %q", c.name, v)
		}
	}
}

func TestCheckChange(t *testing.T) {
	for _, c := range []struct {
		before, now int64
		want        string
	}{{100, 125, ""}, {100, 126, "risen"}, {1, 2, "risen"}, {0, 1, "risen"}, {100, 80, ""}, {100, 79, "fallen"}, {100, unknown, ""}, {unknown, 100, "not counted"}} {
		got := needs{}.checkChange(counts{flushes: c.before}, counts{flushes: c.now}, changeMax).String()
		if !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("from %d to %d flushes: the verdict is %q, want %q", c.before, c.now, got, c.want)
		}
	}
}

func TestCheckDoubling(t *testing.T) {
	sections := []section{{name: "broker: a fetch"}, {name: "Open"}}
	explained, err := parseExplanations("# A comment.\n\nf0af0750 | broker: a fetch | reads flushes | A reason.\n", sections)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		operation string
		now       counts
		fails     bool
	}{
		{"Open", counts{flushes: 20}, false},
		{"Open", counts{flushes: 21}, true},
		{"Open", counts{flushes: 1}, false},
		{"broker: a fetch", counts{flushes: 21}, false},
		{"broker: a fetch", counts{flushes: 21, calls: 21}, true},
	} {
		if v := (needs{}).checkDoubling(counts{flushes: 10, calls: 10}, c.now, explained[c.operation]); (v != verdict{}) != c.fails {
			t.Errorf("%s with %v: the verdict is %q", c.operation, c.now, v)
		}
	}
	for _, line := range []string{"f0af0750 | Open | calls", "f0af0750 | Close | calls | A reason."} {
		if _, err := parseExplanations(line, sections); err == nil {
			t.Errorf("the line %q is accepted", line)
		}
	}
}

func TestTable_AbsentIsNotZero(t *testing.T) {
	s := section{name: "20 commits", needs: needs{why: "A note."}, samples: pairsOf(shape{name: "small segments", usual: 3})}
	want := table{s.rows(s.samples[0])[0]: {calls: 7, allocs: unknown}}
	text := want.format([]section{s})
	got, err := parseTable(text)
	if err != nil || !maps.Equal(got, want) || !strings.Contains(text, "absent") {
		t.Errorf("got %v and %v from:\n%s", got, err, text)
	}
}
