package bench

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	cases "github.com/oncelog/oncelog/internal/test/sample"
)

// Each side of a pipeline warms memory before each round, and reports its processor time.
func TestPipeline_TreatsAllSidesAlike(t *testing.T) {
	cases.Slow(t)
	c, w := small(Pipeline), workspace(t)
	c.Level, c.Length, c.RecordsPerBatch = "os", time.Second, 10
	step, prepared := "", map[string]int64{}
	c.Progress = func(text string) { _, step, _ = strings.Cut(text, ": ") }
	w.prepareRound = func(_ string, bytes int64) error {
		prepared[step] = bytes
		return nil
	}
	r, err := Run(t.Context(), w, c)
	if err != nil {
		t.Fatal(err)
	}
	sides := []string{"RunPipeline", "RunPipeline with ReuseRecords", "raw overlapped pipeline", "raw overlapped pipeline kept",
		"engine", "raw pipeline", "raw pipeline kept"}
	if got := sidesOf(r); !slices.Equal(got, sides) {
		t.Fatalf("the sides are %q, want %q", got, sides)
	}
	for _, one := range r.Results {
		for _, round := range []string{": round 1 of 2", ": round 2 of 2"} {
			if bytes := prepared[one.Side+round]; bytes <= 0 || bytes > 2*c.Bytes {
				t.Errorf("%s%s has warmed %d bytes for a round of %d", one.Side, round, bytes, c.Bytes)
			}
		}
		if got := one.Costs[costProcessor]; len(got) != one.Rounds {
			t.Errorf("%s has the processor times %v", one.Side, got)
		}
	}
	if got := r.Rows[0].ID; got != "pipeline/run/raw-overlapped-pipeline" {
		t.Errorf("the first row is %s, want that of RunPipeline", got)
	}
}

func TestLoad_WarmsWhatItsNextRoundMayWrite(t *testing.T) {
	c := Config{Workload: Append, Length: time.Second, Bytes: 8000}.withDefaults()
	var warmed []int64
	c.prepare = func(bytes int64) error {
		warmed = append(warmed, bytes)
		return nil
	}
	l := newLoad(&c, "test", &lastBatch{})
	for _, last := range []sample{{bytes: 100, elapsed: 100 * time.Millisecond}, {bytes: 8000, elapsed: time.Second}} {
		l.last = last
		if _, err := l.round(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if want := []int64{2000, 10_000}; !slices.Equal(warmed, want) {
		t.Errorf("warmed %v bytes, want %v", warmed, want)
	}
}

// A directory that does not exist shows whether PrepareRound has begun its work.
func TestPrepareRound_NotWhileProfiling(t *testing.T) {
	dir := t.TempDir()
	missing := filepath.Join(dir, "missing")
	p, err := StartProfiles(dir)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(PrepareRound(missing, 0), p.Stop()); err != nil {
		t.Errorf("during a profile: %v", err)
	}
	if err := PrepareRound(missing, 0); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("after a profile: %v, want %v", err, fs.ErrNotExist)
	}
}
