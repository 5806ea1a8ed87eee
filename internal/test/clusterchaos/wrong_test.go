package clusterchaos

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"
)

// falsifications change true evidence as a bug would.
var falsifications = []struct {
	name   string
	want   error
	change func(e *evidence)
}{
	{"a record is missing", errLost, func(e *evidence) {
		e.edit(partition{chain[e.copiers].topic, 1}, func(r []record) []record { return r[1:] })
	}},
	{"the last record is missing", errLost, func(e *evidence) {
		e.edit(partition{chain[e.copiers].topic, 1}, func(r []record) []record { return r[:len(r)-1] })
	}},
	{"a record is there twice", errDoubled, func(e *evidence) {
		e.edit(partition{chain[e.copiers].topic, 2}, func(r []record) []record { return append(r, r[len(r)-1]) })
	}},
	{"a record has another offset", errLost, func(e *evidence) { e.fed[0]++ }},
	{"a transaction lacks a partition", errTorn, func(e *evidence) {
		e.edit(partition{wideTopic, 3}, func(r []record) []record { return r[1:] })
	}},
	{"a commit is lost", errLost, func(e *evidence) { e.transactions = append(e.transactions, done) }},
	{"an abort is visible", errRefusedStored, func(e *evidence) { e.transactions[slices.Index(e.transactions, done)] = refused }},
	{"a consumer has read more", errUnread, func(e *evidence) {
		e.seen[0][partition{"a", 0}] = append(e.seen[0][partition{"a", 0}], record{Value: "gone"})
	}},
	{"a node lacks a record", errDiverged, func(e *evidence) { e.final[2][partition{"a", 0}] = e.final[2][partition{"a", 0}][1:] }},
	{"an append is lost", errLost, func(e *evidence) { e.first(verbAppend).Value = -1 }},
	{"a refused append is stored", errRefusedStored, func(e *evidence) { e.first(verbAppend).Outcome = refused }},
	{"an append ignores its condition", errNotLinearizable, func(e *evidence) {
		c := e.first(verbAppend)
		c.Verb, c.Expect = verbAppendIf, c.Offset+1
	}},
	{"a conflict names an old end", errNotLinearizable, func(e *evidence) {
		c := e.first(verbAppend)
		e.after(c, request{Verb: verbAppendIf, Expect: c.Offset + 1}, answer{Outcome: conflict, Offset: c.Offset})
	}},
	{"an end is old", errNotLinearizable, func(e *evidence) {
		c := e.first(verbAppend)
		e.after(c, request{Verb: verbEnd}, answer{Outcome: done, Offset: c.Offset})
	}},
	{"a committed offset is old", errNotLinearizable, func(e *evidence) {
		e.after(e.first(verbCommit), request{Verb: verbFetch}, answer{Outcome: done, Offset: -1})
	}},
	{"a refused commit is read", errRefusedStored, func(e *evidence) {
		c := e.first(verbCommit)
		c.Outcome = refused
		e.after(c, request{Verb: verbFetch}, answer{Outcome: done, Offset: c.Value})
	}},
	{"compaction has removed a last value", errCompacted, func(e *evidence) {
		records := e.final[1][partition{tableTopic, 0}]
		e.final[1][partition{tableTopic, 0}] = records[:len(records)-1]
	}},
	{"a revoked right works", errOldRight, func(e *evidence) {
		name, r := e.firstRevoked()
		e.attempts = append(e.attempts, attempt{Right: name, Begin: r.Revoked + revokedMax + 1, End: r.Revoked + revokedMax + 2, Outcome: done})
	}},
	{"a valid right is refused", errRightRefused, func(e *evidence) {
		name, r := e.firstRevoked()
		e.attempts = append(e.attempts, attempt{Right: name, Begin: r.Granted + 1, End: r.Granted + 2, Outcome: refused})
	}},
}

// edit changes a partition on all nodes.
func (e *evidence) edit(p partition, f func([]record) []record) {
	for _, c := range e.final {
		c[p] = f(c[p])
	}
}

func (e *evidence) first(v verb) *call {
	return &e.calls[slices.IndexFunc(e.calls, func(c call) bool { return c.Verb == v && c.Outcome == done })]
}

func (e *evidence) firstRevoked() (string, right) {
	for _, name := range slices.Sorted(maps.Keys(e.rights)) {
		if r := e.rights[name]; r.Revoked != never {
			return name, r
		}
	}
	panic("no right was revoked")
}

// after adds a call that begins when c has returned.
func (e *evidence) after(c *call, r request, a answer) {
	r.Partition = c.Partition
	e.calls = append(e.calls, call{request: r, answer: a, Begin: c.End + 1, End: c.End + 2})
}

func (e *evidence) clone() *evidence {
	deep := func(list []content) (copies []content) {
		for _, c := range list {
			d := content{}
			for p, records := range c {
				d[p] = slices.Clone(records)
			}
			copies = append(copies, d)
		}
		return copies
	}
	return &evidence{slices.Clone(e.calls), slices.Clone(e.fed), e.copiers, slices.Clone(e.transactions), deep(e.seen), deep(e.final), e.rights, slices.Clone(e.attempts)}
}

// checkChecker returns an error unless the checker finds each falsification of true evidence.
func (e *evidence) checkChecker() error {
	for _, f := range falsifications {
		wrong := e.clone()
		f.change(wrong)
		if err := wrong.check(""); !errors.Is(err, f.want) {
			return fmt.Errorf("%s, and the checker returns %v, want %q", f.name, err, f.want)
		}
	}
	return nil
}

// trueEvidence has calls of each outcome. Those with an unknown one take effect late, or never.
func trueEvidence() *evidence {
	e, c := &evidence{copiers: 3, transactions: []outcome{done, refused, unknown, unknown}}, content{}
	for i := range 3 * chainWidth {
		e.fed = append(e.fed, int64(i/chainWidth))
		for _, link := range chain {
			p := partition{link.topic, int32(i % chainWidth)}
			c[p] = append(c[p], record{e.fed[i], strconv.Itoa(i) + link.suffix})
		}
	}
	for index := range int32(topics[wideTopic]) {
		c[partition{wideTopic, index}] = []record{{0, "0"}, {6, "3"}}
	}
	c[partition{tableTopic, 0}] = []record{{0, "0"}, {6, "3"}}
	e.rights = map[string]right{readACL: {10, 20, 30}, secondPassword: {30, never, never}}
	e.attempts = []attempt{
		{Right: readACL, Begin: 5, End: 15, Outcome: refused},
		{Right: readACL, Begin: 15, End: 25, Outcome: refused},
		{Right: readACL, Begin: 30 + revokedMax, End: 40 + revokedMax, Outcome: done},
		{Right: readACL, Begin: 2 * revokedMax, End: 3 * revokedMax, Outcome: refused},
		{Right: secondPassword, Begin: 40, End: 50, Outcome: unknown},
		{Right: secondPassword, Begin: 2 * revokedMax, End: 3 * revokedMax, Outcome: done},
	}
	c[partition{callsTopic, 0}] = []record{{0, "1"}, {1, "4"}, {2, "2"}}
	for i, one := range []call{
		{Verb: verbAppend, Value: 1, Outcome: done, Offset: 0},
		{Verb: verbAppend, Value: 2, Outcome: unknown},
		{Verb: verbAppend, Value: 3, Outcome: unknown},
		{Verb: verbAppendIf, Value: 4, Expect: 1, Outcome: done, Offset: 1},
		{Verb: verbAppendIf, Value: 5, Expect: 1, Outcome: conflict, Offset: 2},
		{Verb: verbAppend, Value: 6, Outcome: refused},
		{Verb: verbEnd, Outcome: done, Offset: 3},
		{Verb: verbFetch, Outcome: done, Offset: -1},
		{Verb: verbCommit, Value: 7, Outcome: unknown},
		{Verb: verbCommit, Value: 8, Outcome: unknown},
		{Verb: verbCommit, Value: 9, Outcome: done},
		{Verb: verbFetch, Outcome: done, Offset: 9},
		{Verb: verbFetch, Outcome: done, Offset: 7},
	} {
		one.Begin, one.End = time.Duration(10*i), time.Duration(10*i+5)
		e.calls = append(e.calls, one)
	}
	e.seen, e.final = []content{c}, []content{c, c, c}
	return e.clone()
}

func TestCheck_TrueEvidence(t *testing.T) {
	if err := trueEvidence().check(""); err != nil {
		t.Fatal(err)
	}
}

func TestCheck_FalsifiedEvidence(t *testing.T) {
	if err := trueEvidence().checkChecker(); err != nil {
		t.Fatal(err)
	}
}

func TestCheck_Drawing(t *testing.T) {
	for _, f := range falsifications {
		if f.want != errNotLinearizable {
			continue
		}
		e, page := trueEvidence(), filepath.Join(t.TempDir(), "page.html")
		f.change(e)
		slices.Reverse(e.calls) // their order is not that of their effects
		err := e.check(page)
		if text, _ := os.ReadFile(page); !errors.Is(err, f.want) || len(text) == 0 {
			t.Errorf("%s: %v, and a drawing of %d bytes", f.name, err, len(text))
		}
	}
}
