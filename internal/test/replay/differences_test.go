package replay

import (
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
)

// docs/compatibility.md lists the intended differences from Kafka for users, and the test
// reads them from there. The table has the columns recordings, request, fields, Kafka,
// oncelog and reason. For a list, the value is its length.
const (
	differencesFile    = "../../../docs/compatibility.md"
	differencesHeading = "## Differences in protocol replay"
)

// allowed are the rows of the table.
type allowed struct{ rows []*allowedRow }

type allowedRow struct {
	patterns            []string // of names of recordings
	api                 string
	fields              []string
	kafka, ours, reason string
	used                bool
}

func readAllowed(t *testing.T) *allowed {
	t.Helper()
	b, err := os.ReadFile(differencesFile)
	if err != nil {
		t.Fatal(err)
	}
	a := &allowed{}
	_, section, _ := strings.Cut(string(b), differencesHeading)
	section, _, _ = strings.Cut(section, "\n## ")
	for line := range strings.Lines(section) {
		cells := strings.Split(strings.Trim(strings.TrimSpace(line), "|"), "|")
		for i := range cells {
			cells[i] = strings.Trim(cells[i], " `")
		}
		if len(cells) != 6 || cells[0] == "Recordings" || strings.HasPrefix(cells[0], "--") {
			continue
		}
		a.rows = append(a.rows, &allowedRow{patterns: words(cells[0]), api: cells[1], fields: words(cells[2]), kafka: cells[3], ours: cells[4], reason: cells[5]})
	}
	return a
}

func words(cell string) []string {
	return strings.FieldsFunc(cell, func(r rune) bool { return strings.ContainsRune(" ,`", r) })
}

// allow reports whether a difference is listed.
func (a *allowed) allow(recording, api string, d difference) bool {
	for _, r := range a.rows {
		fits := slices.ContainsFunc(r.patterns, func(p string) bool { ok, _ := path.Match(p, recording); return ok })
		values := r.kafka == inTable(d.want) && r.ours == inTable(d.got) || r.kafka == "*" && r.ours == "*"
		if fits && r.api == api && slices.ContainsFunc(r.fields, d.is) && values {
			r.used = true
			return true
		}
	}
	return false
}

// inTable returns a value in the form of the table.
func inTable(v any) string {
	if list, ok := v.([]any); ok {
		return fmt.Sprint(len(list))
	}
	return fmt.Sprint(v)
}

// check fails the test for rows that no difference matched.
func (a *allowed) check(t *testing.T) {
	t.Helper()
	if len(a.rows) == 0 {
		t.Errorf("%s has no table under %q", differencesFile, differencesHeading)
	}
	for _, r := range a.rows {
		if !r.used {
			t.Errorf("docs/compatibility.md allows the difference %s %s of %v, but it does not occur", r.api, r.fields, r.patterns)
		}
	}
}
