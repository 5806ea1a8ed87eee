package txn

import (
	"reflect"
	"slices"
	"testing"
)

// TestReadOnly_Summaries checks that a read-only coordinator has entries only for ongoing
// transactions and describes all ids as the writing one does, also after it has read the log again.
func TestReadOnly_Summaries(t *testing.T) {
	b := newBed(t, Options{})
	b.init("unused")
	x, y := b.init("x"), b.init("y")
	b.mustSend("x", x, part("t", 0), 0, 1)
	c := must(Open(t.Context(), Options{ReadOnly: true}, b))
	defer c.Close()
	check := func() {
		t.Helper()
		want := b.c.List(Filter{})
		for i := range want {
			want[i].Partitions = append(Description{}.Partitions, want[i].Partitions...) // nil if empty
		}
		if got := slices.Collect(c.All(Filter{})); len(got) != 3 || !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v\nwant %+v", got, want)
		}
		entries := 0
		for i := range c.shards {
			entries += len(c.shards[i].entries)
		}
		if m := c.Metrics(); entries != 1 || m.IDs != 3 || m.Ongoing != 1 {
			t.Errorf("%d entries, %+v", entries, m)
		}
	}
	check()
	b.mustEnd("x", x, true)
	b.mustSend("y", y, part("t", 0), 0, 1)
	for n := range c.states {
		if err := c.load(t.Context(), n); err != nil {
			t.Fatal(err)
		}
	}
	check()
}
