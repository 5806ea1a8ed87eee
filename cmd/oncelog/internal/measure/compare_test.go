package measure

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/bench"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
)

// TestCompare_Text compares figures and names of extreme lengths, and checks that each line still fits.
func TestCompare_Text(t *testing.T) {
	const name = "append/durability=fsync/size=768KiB/batch=100000/writers=4096/partitions=100000/producer=plain/files=fresh/compression=snappy"
	save := func(suffix string, rounds map[string][]float64) string {
		r := &bench.Report{Engine: strings.Repeat(suffix+" version ", 10)}
		for side, samples := range rounds {
			r.Results = append(r.Results, bench.Result{Name: name + suffix, Side: side, Metric: "written-B/op", Samples: samples})
		}
		var text strings.Builder
		must(t, r.WriteJSON(&text))
		file := filepath.Join(t.TempDir(), "run.json")
		must(t, os.WriteFile(file, []byte(text.String()), 0o644))
		return file
	}
	long := "a side with a name that is longer than its column"
	a := save("", map[string][]float64{long: {1e-7, 1.1e-7, 1.2e-7}, "zero": {0, 0, 0}, "wild": {1, 2, 1e6}, "steady": {100, 101, 102}, "gone": {1}})
	b := save("/direct", map[string][]float64{long: {1e15, 2e15, 3e15}, "zero": {5, 5, 5}, "wild": {1, 2, 1e6}, "steady": {101, 102, 100}})
	var out strings.Builder
	if code := ui.Execute(NewCommand(), []string{"compare", a, b}, &out, &out); code != 0 {
		t.Fatalf("status %d: %s", code, &out)
	}
	for _, want := range []string{
		`The runs differ in --direct: off in A, on in B\.`, `append/durability=fsync/.*`, `  zero .* from 0 .* worse`, `  wild .* \?`, `  steady .* ~`,
		`0 better, 2 worse, 1 within the noise \(~\), 1 unknown \(\?\)\.`, `The unknown figures may or may not differ: too noisy\..*`, `Not compared.*: 1 result\.`,
		`oncelog: only in .*(\n {9}.*)+ gone`, `  wild .* 1\.000  \?`,
	} {
		if !regexp.MustCompile(`(?m)^` + want + `$`).MatchString(out.String()) {
			t.Errorf("no line %q in\n%s", want, &out)
		}
	}
	if wide := regexp.MustCompile(`.{101,}`).FindString(out.String()); wide != "" {
		t.Errorf("a line is wider than 100 columns: %s", wide)
	}
	out.Reset()
	ui.Execute(NewCommand(), []string{"compare", a, b, "-o", "json"}, &out, &out)
	for _, want := range []string{`"options":[{"name":"direct","a":"off","b":"on"}]`, `"change":null`, `"reason":"too noisy"`, "/durability=fsync/"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("no %s in\n%s", want, &out)
		}
	}
}
