package main

import (
	"context"
	"os"
	"strings"
	"testing"

	"github.com/oncelog/oncelog"
)

func TestRun_ReportsAllSides(t *testing.T) {
	dir := t.TempDir()
	s := settings{keys: 500, operations: 3000, rounds: 1}
	var out strings.Builder
	if err := s.program().Run(t.Context(), dir, "text", &out); err != nil {
		t.Fatal(err)
	}
	// Only the memory of bbolt is not known.
	if text := out.String(); strings.Count(text, "\n") != 1+len(figures) || strings.Count(text, "–") != 1 {
		t.Errorf("want a value for each figure and side:\n%s", text)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("left %v, %v", left, err)
	}
}

// idleState skips its updates.
type idleState struct{ state }

func (idleState) update(context.Context, oncelog.PipelineOptions) error { return nil }

func TestMeasure_NoticesLostUpdates(t *testing.T) {
	s := settings{keys: 10, operations: 10}
	_, err := s.measure(t.Context(), t.TempDir(), side{open: func(ctx context.Context, s *oncelog.Store, dir string) (state, error) {
		table, err := openTable(ctx, s, dir)
		return idleState{table}, err
	}})
	if err == nil || !strings.Contains(err.Error(), "has the counter 0") {
		t.Errorf("got %v, want a wrong counter", err)
	}
}
