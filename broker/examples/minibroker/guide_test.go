package main

import (
	"os"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/internal/test/tutorial"
)

func TestGuide_ShowsTestedCode(t *testing.T) {
	tested := string(must(os.ReadFile("handlers.go"))) + string(must(os.ReadFile("../../../txn/example_test.go")))
	blocks := must(tutorial.Blocks("../../../docs/how-to/build-a-broker.md", "go"))
	if len(blocks) == 0 {
		t.Fatal("the guide has no code")
	}
	for _, block := range blocks {
		if !strings.Contains(tested, block) {
			t.Errorf("the examples do not have this code of the guide:\n%s", block)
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
