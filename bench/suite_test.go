package bench

import (
	"context"
	"errors"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	cases "github.com/oncelog/oncelog/internal/test/sample"
)

var jargon = regexp.MustCompile(`floor|prototype|raw |level|beside|P\d`)

// TestSuite measures all goals with minimal data.
func TestSuite(t *testing.T) {
	cases.Slow(t)
	before := scales[Quick]
	defer func() { scales[Quick] = before }()
	scales[Quick] = scale{rounds: 1, few: 1, length: time.Millisecond, warmup: time.Millisecond, burst: 64 << 10,
		sustained: 256 << 10, segment: 1 << 20, sustainedSize: []int{1 << 10}, recovered: []int64{256 << 10},
		idle: 5, writers: 8, producers: 50, transactions: 30, rate: 1000, coreBytes: 64 << 10, bulkBytes: 64 << 10}
	r, err := Suite(t.Context(), workspace(t), SuiteConfig{Base: Config{Rounds: 1}})
	if err != nil {
		t.Fatal(err)
	}
	checkReport(t, r, 1)
	if r.Profile != string(Quick) {
		t.Errorf("profile %q", r.Profile)
	}
	onlyReported := []string{"P2/1KiB/p99.9", "P3/64KiB", "P4/8x4", "P4/8x4/serial", "P9/1x100", "P9/64/serial", "bulk/256KiB"}
	seen := map[string]bool{}
	for _, row := range r.Rows {
		promise, _, _ := strings.Cut(row.ID, "/")
		seen[promise] = true
		withoutGoal := slices.Contains(onlyReported, row.ID) || promise == coresGroup || strings.HasSuffix(row.ID, "/kept")
		judged := !withoutGoal && !row.Disturbed
		if row.Measured == nil || row.Holds != nil != judged || row.Spread == nil || row.Goal == "" != withoutGoal || row.What == "" {
			t.Errorf("row %+v", row)
		}
		if (row.Reference != nil) != (row.Baseline != "") {
			t.Errorf("row %s: reference %q is described as %q", row.ID, row.ReferenceKind, row.Baseline)
		}
		// The command's column has room for this, with the longer numbers of the largest suite.
		if label, ok := strings.CutPrefix(row.What, promiseOf(row.ID).What+": "); !ok || len(label) > 53 || jargon.MatchString(row.What+row.Baseline) {
			t.Errorf("row %s is described as %q, compared with %q", row.ID, row.What, row.Baseline)
		}
		if (row.ReferenceKind == "") != (row.Reference == nil) || (row.Reference == nil) != (row.Ratio == nil) {
			t.Errorf("row %s: reference %v of kind %q, ratio %v", row.ID, row.Reference, row.ReferenceKind, row.Ratio)
		}
	}
	for _, p := range SuitePromises() {
		if !seen[p] {
			t.Errorf("no row for %s", p)
		}
	}
}

func TestSuiteConfig(t *testing.T) {
	for _, c := range []struct {
		name   string
		config SuiteConfig
		want   string // in the error; "": none
	}{
		{"all", SuiteConfig{}, ""},
		{"nvme", SuiteConfig{Profile: NVMe}, ""},
		{"no such profile", SuiteConfig{Profile: "fast"}, `suite size "fast" is unknown`},
		{"no such promise", SuiteConfig{Only: []string{"P8"}}, `the suite has no group "P8"`},
		{"by name", SuiteConfig{Only: []string{"burst", "P3"}}, ""},
		{"bad rounds", SuiteConfig{Base: Config{Rounds: -1}}, "rounds is -1"},
	} {
		t.Run(c.name, func(t *testing.T) {
			e, err := c.config.Estimate()
			if c.want == "" {
				if err != nil || e.Disk <= 0 || e.Time <= 0 {
					t.Errorf("estimate %+v, %v", e, err)
				}
				return
			}
			if !errors.Is(err, ErrInvalidConfig) || !strings.Contains(err.Error(), c.want) {
				t.Errorf("error %v, want %q", err, c.want)
			}
		})
	}
}

// TestSuiteBare: without references, goals that need one have no verdict.
func TestSuiteBare(t *testing.T) {
	s := SuiteConfig{Only: []string{"P3"}, Bare: true, Base: Config{Rounds: 1, Length: time.Millisecond, Bytes: 16 << 10}}
	r, err := Suite(t.Context(), workspace(t), s)
	if err != nil {
		t.Fatal(err)
	}
	for _, row := range r.Rows {
		if row.Measured == nil || row.Reference != nil || row.Ratio != nil || row.Holds != nil {
			t.Errorf("row %+v", row)
		}
	}
	if sides := slices.Compact(sidesOf(r)); !slices.Equal(sides, []string{"engine"}) {
		t.Errorf("sides %v", sides)
	}
}

// TestSuiteInterrupted: a stopped suite has the rows of the completed trials.
func TestSuiteInterrupted(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	trial := ""
	s := SuiteConfig{Only: []string{"P3"}, Base: Config{Rounds: 1, Length: time.Millisecond, Bytes: 16 << 10, Progress: func(text string) {
		name, _, _ := strings.Cut(text, ":")
		if trial != "" && name != trial {
			cancel()
		}
		trial = name
	}}}
	r, err := Suite(ctx, workspace(t), s)
	if !errors.Is(err, context.Canceled) || !r.Interrupted {
		t.Fatalf("error %v, interrupted %t", err, r.Interrupted)
	}
	if len(r.Rows) != 3 || r.Rows[0].Measured == nil || r.Rows[1].Measured != nil || !r.Rows[1].Interrupted {
		t.Errorf("rows %+v", r.Rows)
	}
}

// TestSuite_IdleGoroutines checks that the goroutines of the store itself are not charged to its partitions.
func TestSuite_IdleGoroutines(t *testing.T) {
	cases.Slow(t)
	r, err := Suite(t.Context(), workspace(t), SuiteConfig{Only: []string{"idle"}})
	if err != nil {
		t.Fatal(err)
	}
	row := r.Rows[slices.IndexFunc(r.Rows, func(row Row) bool { return row.ID == "P15/goroutines" })]
	if *row.Measured > 0.05 || !*row.Holds {
		t.Errorf("%v goroutines per idle partition, goal met: %v", *row.Measured, *row.Holds)
	}
}

// TestSuite_RoundsRepeat checks that no size of the suite has rounds in which the start dominates.
func TestSuite_RoundsRepeat(t *testing.T) {
	for size := range scales {
		trials, err := SuiteConfig{Profile: size}.trials()
		if err != nil {
			t.Fatal(err)
		}
		for i := range trials {
			c := &trials[i].config
			if c.Length < time.Second || c.Rounds < 3 || c.Workload == Append && c.Bytes < 64<<20 {
				t.Errorf("%s: %s has %d rounds of %v or %d bytes", size, c.name(), c.Rounds, c.Length, c.Bytes)
			}
		}
	}
}
