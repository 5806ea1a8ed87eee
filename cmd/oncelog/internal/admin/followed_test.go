package admin

import (
	"maps"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/oncelog/oncelog/txn"
)

// TestFollowed: the transaction log has the transactions that the coordinator lists.
func TestFollowed(t *testing.T) {
	b := heldBed(t, "first", "shipping")
	store, f := b.broker.Store(), followed{}
	want := func(ids ...string) {
		t.Helper()
		must(t, store.Sync(t.Context()))
		must(t, f.update(t.Context(), store))
		if got := slices.Sorted(maps.Keys(f.open)); !slices.Equal(got, ids) {
			t.Fatalf("%q are open, want %q", got, ids)
		}
		for d := range store.Transactions().All(txn.Filter{States: []txn.State{txn.Ongoing}}) {
			if got := f.open[d.TransactionalID]; got.Producer != d.Producer || !got.Start.Equal(d.Start) || got.Timeout != d.Timeout {
				t.Errorf("%+v, want %+v", got, d)
			}
		}
	}
	want("first")
	second := b.client(kgo.TransactionalID("second"))
	must(t, second.BeginTransaction())
	b.produce(second, "orders", 0, 1)
	want("first", "second")
	must(t, store.Transactions().Abort(t.Context(), "first"))
	want("second")

	// As if the end of a transaction had been trimmed before it was read.
	f.open["trimmed"] = txn.Description{}
	for tp := range f.next {
		f.next[tp] = -1
	}
	want("second")
}
