package bench

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestKeptFile_KeepsAllBytesOfARound(t *testing.T) {
	c := Config{Bytes: 8}
	f := c.keptFile(filepath.Join(t.TempDir(), "kept"))
	if err := f.open(t.Context()); err != nil {
		t.Fatal(err)
	}
	defer f.close()
	for _, want := range []string{"more than it has preallocated", "short"} {
		_, err := f.reset(t.Context())
		for piece := range slices.Chunk([]byte(want), 3) {
			err = errors.Join(err, f.write(piece))
		}
		got, readErr := os.ReadFile(f.name)
		if err := errors.Join(err, readErr); err != nil || string(bytes.TrimRight(got, "\x00")) != want {
			t.Errorf("the file has %q, want %q: %v", got, want, err)
		}
	}
}

// Each kept row of the suite follows the row that it repeats, and its reference is among the sides.
func TestSuite_ShowsBothReferences(t *testing.T) {
	trials, err := SuiteConfig{Only: []string{"sustained", "flush", "pipeline"}}.trials()
	if err != nil {
		t.Fatal(err)
	}
	var both []string
	for i := range trials {
		c, goals := &trials[i].config, trials[i].goals
		sides := c.appendSides("")
		if c.Workload == Pipeline {
			sides = append(c.loopSides(""), c.runSides("")...)
		}
		for n, g := range goals {
			if !slices.ContainsFunc(sides, func(s namedSide) bool { return s.name == g.reference }) || limitTexts[g.reference] == "" {
				t.Errorf("%s: the reference %q is not measured or not described", g.id, g.reference)
			}
			if n > 0 && g.id == goals[n-1].id+"/kept" && g.bound.none {
				both = append(both, goals[n-1].id)
			}
		}
	}
	want := []string{"P2/1KiB", "P2/16KiB", "P3/16KiB", "P3/64KiB", "loop/run/os", "loop/os", "loop/run/fsync", "loop/fsync"}
	if !slices.Equal(both, want) {
		t.Errorf("these rows have both references: %q, want %q", both, want)
	}
}
