//go:build interop

package interop

import (
	"path"
	"strings"
	"testing"
)

// broker/differences.md lists the allowed differences from Kafka, and the test
// reads them from there. The table has the columns kind, where, Kafka, oncelog and
// reason. This test uses the rows whose "where" begins with "interop", followed by
// patterns of partitions.
const (
	differencesFile    = "../../../broker/differences.md"
	differencesHeading = "## Files and the engine"
	differencesWhere   = "interop"
)

// Kinds of differences that the comparison recognises.
const (
	// Kafka searches a timestamp in the first segment whose largest timestamp is not
	// below it. It finds nothing if the matching records of that segment are below the
	// log start or were removed by compaction.
	timeInFirstSegment = "offset-by-time-in-first-segment"
	// Kafka returns the largest timestamp of records below the log start.
	timeBelowStart = "max-timestamp-below-log-start"
)

// differencesAllowed has the rows of the table, and how often each matched.
type differencesAllowed struct {
	rows []allowedRow
}

type allowedRow struct {
	kind, pattern string
	used          int
}

// readAllowed reads the table. Without it no difference is allowed.
func readAllowed(t *testing.T) *differencesAllowed {
	t.Helper()
	a := &differencesAllowed{}
	_, section, _ := strings.Cut(string(readFile(t, differencesFile)), differencesHeading)
	section, _, _ = strings.Cut(section, "\n## ")
	for line := range strings.Lines(section) {
		cells := strings.Split(strings.TrimSpace(line), "|")
		if len(cells) < 3 {
			continue
		}
		where := strings.Fields(strings.NewReplacer("`", "", ",", " ").Replace(cells[2]))
		if len(where) == 0 || where[0] != differencesWhere {
			continue
		}
		for _, pattern := range where[1:] {
			a.rows = append(a.rows, allowedRow{kind: strings.Trim(cells[1], " `"), pattern: pattern})
		}
	}
	return a
}

// allow reports whether a kind of difference is allowed for a partition.
func (a *differencesAllowed) allow(kind, partition string) bool {
	for i := range a.rows {
		r := &a.rows[i]
		if ok, _ := path.Match(r.pattern, partition); ok && r.kind == kind {
			r.used++
			return true
		}
	}
	return false
}

// check fails the test for every kind of difference that did not occur. In which
// partition it occurs depends on the timing of Kafka's cleaner.
func (a *differencesAllowed) check(t *testing.T) {
	t.Helper()
	used := make(map[string]int)
	for _, r := range a.rows {
		used[r.kind] += r.used
	}
	for kind, n := range used {
		if n == 0 {
			t.Errorf("broker/differences.md allows the difference %s, but it does not occur", kind)
		}
	}
}
