package ledger

import (
	"errors"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// parse returns an effect within two offsets. Its steps look like "x=1" for a read and "x<1" for a put, without a
// value for an absent row.
func parse(from, until int64, steps string) *effect {
	e := &effect{name: steps, from: from, until: until}
	for word := range strings.FieldsSeq(steps) {
		if err := e.add([]step{{Row: row(word[0] - 'x'), IsPut: word[1] == '<', Value: word[2:]}}); err != nil {
			panic(err)
		}
	}
	return e
}

func TestFindOrder_Anomalies(t *testing.T) {
	optional := func(e *effect) *effect {
		e.isOptional = true
		return e
	}
	following := func(earlier, e *effect) []*effect {
		e.after = []*effect{earlier}
		return []*effect{earlier, e}
	}
	for name, c := range map[string]struct {
		isSerial bool
		effects  []*effect
	}{
		"two updates":                  {true, []*effect{parse(1, 4, "x=1 x<2"), parse(2, 3, "x=0 x<1")}},
		"a lost update":                {false, []*effect{parse(1, 4, "x=0 x<2"), parse(2, 3, "x=0 x<1")}},
		"write skew":                   {false, []*effect{parse(1, 4, "x=0 y=0 x<1"), parse(2, 3, "x=0 y=0 y<1")}},
		"a name taken twice":           {false, []*effect{parse(1, 4, "z= z<1"), parse(2, 3, "z= z<2")}},
		"a name freed in between":      {true, []*effect{parse(1, 4, "z= z<1"), parse(2, 5, "z= z<2"), parse(3, 6, "z=2 z<")}},
		"a value that is lost":         {false, []*effect{parse(1, 2, "x=1")}},
		"a torn read":                  {false, []*effect{parse(1, 4, "x<1 y<1"), parse(2, 3, "x=1 y=0")}},
		"crossed blind writes":         {false, []*effect{parse(1, 4, "x<1 y<1"), parse(2, 3, "x<2 y<2"), parse(5, 6, "x=1 y=2")}},
		"an overlapping old read":      {true, []*effect{parse(1, 3, "x=0 x<1"), parse(2, 4, "x=0")}},
		"an old read after the marker": {false, []*effect{parse(1, 2, "x=0 x<1"), parse(3, 4, "x=0 y<1")}},
		"a lookup that misses":         {false, following(parse(1, 2, "z<1"), parse(0, 3, "z="))},
		"a deletion that may happen":   {true, []*effect{optional(parse(1, 4, "x<")), parse(2, 3, "x=")}},
		"a deletion that need not":     {true, []*effect{optional(parse(1, 4, "x<")), parse(5, 6, "x=0")}},
		"a deletion that is too late":  {false, []*effect{optional(parse(1, 2, "x<")), parse(3, 4, "x=0"), parse(5, 6, "x=")}},
	} {
		_, err := findOrder(append(c.effects, parse(0, 0, "x<0 y<0")))
		if errors.Is(err, ErrBroken) == c.isSerial {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

// hasOrder tries all orders.
func hasOrder(table [3]string, effects []*effect) bool {
	for i, e := range effects {
		rest := slices.Delete(slices.Clone(effects), i, i+1)
		if slices.ContainsFunc(rest, func(other *effect) bool { return other.until < e.from }) {
			continue
		}
		next := table
		for _, w := range e.writes {
			next[w.Row] = w.Value
		}
		matches := !slices.ContainsFunc(e.reads, func(r step) bool { return table[r.Row] != r.Value })
		if (matches && hasOrder(next, rest)) || (e.isOptional && hasOrder(table, rest)) {
			return true
		}
	}
	return len(effects) == 0
}

// randomEffects returns a serial history, except that some reads are outdated.
func randomEffects(rng *rand.Rand) (effects []*effect) {
	tables := [][3]string{{}}
	for i := range 7 {
		e := &effect{from: int64(10 + i - rng.IntN(5)), until: int64(10 + i + rng.IntN(5)), isOptional: rng.IntN(8) == 0}
		table := tables[i]
		for n, r := range rng.Perm(3) {
			if !e.isOptional && rng.IntN(2) == 0 {
				seen := tables[max(i-rng.IntN(4)/3*2, 0)]
				e.reads = append(e.reads, step{Row: row(r), Value: seen[r]})
			}
			if (e.isOptional && n == 0) || (!e.isOptional && rng.IntN(2) == 0) {
				table[r] = []string{"", strconv.Itoa(i)}[rng.IntN(2)]
				e.writes = append(e.writes, step{Row: row(r), Value: table[r], IsPut: true})
			}
		}
		effects = append(effects, e)
		tables = append(tables, table)
	}
	return effects
}

func TestFindOrder_AgreesWithAllOrders(t *testing.T) {
	verdicts := map[bool]int{}
	for seed := range uint64(5000) {
		effects := randomEffects(rand.New(rand.NewPCG(seed, 0)))
		want := hasOrder([3]string{}, effects)
		if _, err := findOrder(effects); (err == nil) != want {
			t.Fatalf("seed %d: whether an order exists is %t, but the search returns %v", seed, want, err)
		}
		verdicts[want]++
	}
	if min(verdicts[false], verdicts[true]) < 500 {
		t.Errorf("the verdicts are one-sided: %v", verdicts)
	}
}
