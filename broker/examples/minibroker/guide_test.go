package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/internal/test/tutorial"
)

// TestGuide_ShowsTestedCode checks that each block of Go code in the guide is a part of one of the
// files whose tests run it.
func TestGuide_ShowsTestedCode(t *testing.T) {
	const guide = "../../../docs/how-to/build-a-broker.md"
	var tested strings.Builder
	for _, name := range must(filepath.Glob("guide_*_test.go")) {
		tested.Write(must(os.ReadFile(name)))
	}
	blocks := must(tutorial.Blocks(guide, "go"))
	if len(blocks) < 2 {
		t.Fatalf("the guide has only %d blocks of Go code", len(blocks))
	}
	for _, block := range blocks {
		if !strings.Contains(tested.String(), block) {
			t.Errorf("no file guide_*_test.go has this code of the guide:\n%s", block)
		}
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
