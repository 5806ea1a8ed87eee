package main

import (
	"context"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog/batch"
)

func TestRun_ReportsBothWriters(t *testing.T) {
	dir := t.TempDir()
	s := settings{length: 20 * time.Millisecond, segmentBytes: 1 << 20}
	var out strings.Builder
	if err := s.program().Run(t.Context(), dir, "text", &out); err != nil || !strings.Contains(out.String(), "oncelog  bare writer\nlongest append ") {
		t.Errorf("%v\n%s", err, out.String())
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("left %v, %v", left, err)
	}
}

// slowWriter stalls in every append.
type slowWriter struct{ writer }

func (slowWriter) append(context.Context, batch.Batch) error {
	time.Sleep(2 * longAppend)
	return nil
}

func TestSustain_FindsStall(t *testing.T) {
	got, err := sustain(t.Context(), slowWriter{}, longAppend, 0)
	if err != nil || got.longest < 2*longAppend || got.stalls != 1 {
		t.Errorf("got %+v, %v; want one stall of at least %v", got, err, 2*longAppend)
	}
}

func TestBare_KeepsNewestFiles(t *testing.T) {
	dir := t.TempDir()
	w, err := openBare(t.Context(), dir, 1)
	if err != nil {
		t.Fatal(err)
	}
	for range 6 {
		if err := w.append(t.Context(), batch.Batch("x")); err != nil {
			t.Error(err)
		}
	}
	if err := w.close(); err != nil {
		t.Fatal(err)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) != keptSegments+1 || left[0].Name() != "3" {
		t.Errorf("left %v, %v; want the files 3, 4 and 5", left, err)
	}
}
