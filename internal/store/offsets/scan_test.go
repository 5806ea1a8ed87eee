package offsets

import (
	"fmt"
	"reflect"
	"slices"
	"testing"

	"github.com/oncelog/oncelog/log"
)

// sameScanned checks that scans return the same as the tables.
func (b *bed) sameScanned() {
	b.t.Helper()
	ctx := b.t.Context()
	want, _ := b.s.Groups(ctx)
	if got, err := New(Options{Scan: true}, b).Groups(ctx); err != nil || !slices.Equal(got, want) {
		b.t.Fatalf("%d scanned groups differ from the %d of the tables: %v", len(got), len(want), err)
	}
	for _, g := range want[:min(len(want), 3)] {
		want, _ := b.s.Describe(ctx, g.Name)
		if got, err := New(Options{Scan: true}, b).Describe(ctx, g.Name); err != nil || !reflect.DeepEqual(got, want) {
			b.t.Fatalf("scanned %+v, %v; want %+v", got, err, want)
		}
	}
}

// TestScan_ManyGroups checks how often a partition is read, and what is kept of it.
func TestScan_ManyGroups(t *testing.T) {
	const n = scanGroupsMin + 500
	b := newBed(t, 1, log.Options{})
	for i := range n {
		b.commit(fmt.Sprint("g", i), at(0, 1))
	}
	b.stage("g0", 7, at(1, 2))
	b.sameScanned()
	s, l := New(Options{Scan: true}, b), b.of("g0")
	want := func(what string, passes int64, kept int, call func() error) {
		t.Helper()
		before := l.Metrics().ReadBytes
		err := call()
		if got := (l.Metrics().ReadBytes - before) / l.Metrics().Bytes; err != nil || got != passes || s.Metrics().Groups != kept {
			t.Errorf("%s: %d passes, %d groups kept, %v; want %d and %d", what, got, s.Metrics().Groups, err, passes, kept)
		}
	}
	want("list", scanPasses, 0, func() error {
		_, err := s.Groups(t.Context())
		return err
	})
	s = New(Options{Scan: true}, b)
	describe := func() error {
		_, err := s.Describe(t.Context(), "g5")
		return err
	}
	want("first description", 1, 0, describe)
	want("second description", 1, n, describe)
	want("third description", 0, n, describe)
}
