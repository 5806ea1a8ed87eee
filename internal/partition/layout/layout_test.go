package layout

import (
	"reflect"
	"slices"
	"testing"
)

func TestTables_LeaveNoColumnOpen(t *testing.T) {
	seen := map[string]bool{}
	for _, e := range slices.Concat(Root, Segment, Partition) {
		for field, value := range reflect.ValueOf(e).Fields() {
			if value.IsZero() {
				t.Errorf("%s has no %s", e.Name, field.Name)
			}
		}
		if seen[e.Name] {
			t.Errorf("%s has two rows", e.Name)
		}
		seen[e.Name] = true
	}
}

func TestFind(t *testing.T) {
	for name, want := range map[string]string{
		"oncelog.node":                "oncelog.node",
		"oncelog.node.detaching":      "oncelog.node.detaching",
		"oncelog.jwks.0.00ff":         Keys,
		"oncelog.manifest.17000.kept": "<file>.<time>.kept",
		"oncelog.manifest.tmp":        "",
		"notes.txt":                   "",
		"":                            "",
	} {
		if got := Root.Find(name).Name; got != want {
			t.Errorf("%q is found as %q, want %q", name, got, want)
		}
		if got := Root.Has(name); got != (name == want && name != "") {
			t.Errorf("Has(%q) is %v", name, got)
		}
	}
}
