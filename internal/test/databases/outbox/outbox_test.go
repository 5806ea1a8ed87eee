package main

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog/bench"
)

// Each round itself checks that the reader gets as many events as there were changes.
func TestRun_MeasuresEachSide(t *testing.T) {
	dir, err := os.MkdirTemp("", "outbox") // The server's user cannot enter t.TempDir.
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	if err := os.Chmod(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	s := settings{length: 50 * time.Millisecond, rounds: 1}
	var out strings.Builder
	if err := s.program().Run(t.Context(), dir, "json", &out); err != nil {
		t.Fatal(err)
	}
	r, err := bench.ReadReport(strings.NewReader(out.String()))
	if err != nil || len(r.Results) == 0 {
		t.Fatalf("the report has no results: %v\n%s", err, &out)
	}
	for _, result := range r.Results {
		if len(result.Samples) != s.rounds || result.Samples[0] <= 0 {
			t.Errorf("%s has the samples %v for %s", result.Side, result.Samples, result.Name)
		}
	}
}
