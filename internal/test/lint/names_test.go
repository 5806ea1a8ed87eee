package lint

import (
	"maps"
	"path"
	"slices"
	"testing"
)

// TestPackages_DistinctNames checks that no two packages differ by one letter, which readers mix up.
// The command bench/peers/brokers is left out: it keeps the path that a release gave it.
func TestPackages_DistinctNames(t *testing.T) {
	packages := map[string]bool{"bench/peers": true}
	for _, s := range load(t) {
		packages[s.pkg()] = true
	}
	all := slices.Sorted(maps.Keys(packages))
	for i, a := range all {
		for _, b := range all[:i] {
			if alike(path.Base(a), path.Base(b)) {
				t.Errorf("%s and %s differ by a letter at most: rename one", a, b)
			}
		}
	}
	for _, pair := range [][2]string{{"group", "groups"}, {"wal", "wall"}, {"text", "test"}} {
		if !alike(pair[0], pair[1]) || alike(pair[0], "x"+pair[1]+"y") {
			t.Errorf("%q is judged wrongly", pair)
		}
	}
}

// alike reports whether two names are equal but for one letter that is added or changed.
func alike(a, b string) bool {
	for a != "" && b != "" && a[0] == b[0] {
		a, b = a[1:], b[1:]
	}
	for a != "" && b != "" && a[len(a)-1] == b[len(b)-1] {
		a, b = a[:len(a)-1], b[:len(b)-1]
	}
	return len(a) <= 1 && len(b) <= 1
}
