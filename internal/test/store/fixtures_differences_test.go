package store

import (
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
)

// The differences from Kafka that these tests allow are listed in
// broker/differences.md. The tests read them from there.

const differencesHeading = "## Files and the engine"

// difference is a row of the table: its kind, the function in which it shows, and a pattern of
// "scenario/partition".
type difference struct {
	kind, function, pattern string
	used                    int
}

// functions are those of this test. Other rows belong to other tests.
var functions = []string{"records", "partition", "list_offsets", "epochs", "fetch", "index", "txnindex", "snapshot", "checkpoint"}

// differences counts the differences that a test found. It is safe for concurrent use.
type differences struct {
	mu   sync.Mutex
	rows []difference
}

// readDifferences parses the table: | kind | where | Kafka | oncelog | reason |. The column
// where has a function and patterns of partitions.
func readDifferences(t testing.TB) *differences {
	t.Helper()
	b, err := os.ReadFile("../../../broker/differences.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, ok := strings.Cut(string(b), differencesHeading)
	if !ok {
		t.Fatalf("broker/differences.md has no section %q", differencesHeading)
	}
	section, _, _ = strings.Cut(section, "\n## ")
	d := &differences{}
	for line := range strings.Lines(section) {
		cells := strings.Split(strings.TrimSpace(line), "|")
		if len(cells) < 2 || cells[0] != "" || strings.HasPrefix(cells[1], "---") || strings.TrimSpace(cells[1]) == "Kind" {
			continue
		}
		const columns = 5
		if len(cells) != columns+2 {
			t.Fatalf("broker/differences.md: want %d columns: %s", columns, line)
		}
		kind := strings.Trim(strings.TrimSpace(cells[1]), "`")
		where := strings.Fields(strings.NewReplacer("`", "", ",", " ").Replace(cells[2]))
		if kind == "" || len(where) < 2 {
			t.Fatalf("broker/differences.md: want a kind, and a function with partitions: %s", line)
		}
		if !slices.Contains(functions, where[0]) {
			continue
		}
		for _, pattern := range where[1:] {
			d.rows = append(d.rows, difference{kind: kind, function: where[0], pattern: pattern})
		}
	}
	return d
}

// allow reports whether a difference of this kind is allowed in this function for a partition,
// and counts it.
func (d *differences) allow(kind, function, partition string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	for i := range d.rows {
		r := &d.rows[i]
		if r.kind == kind && r.function == function && matches(r.pattern, partition) {
			r.used++
			return true
		}
	}
	return false
}

// matches is path.Match, except that a single "*" matches everything.
func matches(pattern, partition string) bool {
	if pattern == "*" {
		return true
	}
	ok, err := path.Match(pattern, partition)
	return ok && err == nil
}

// check fails for every row that no comparison needed.
func (d *differences) check(t testing.TB) {
	t.Helper()
	for _, r := range d.rows {
		if r.used == 0 {
			t.Errorf("broker/differences.md allows the difference %s in %s for %s, but it does not occur", r.kind, r.function, r.pattern)
			continue
		}
		t.Logf("%6d × difference %s in %s for %s", r.used, r.kind, r.function, r.pattern)
	}
}

// tally counts comparisons by name. It is safe for concurrent use.
type tally struct {
	mu     sync.Mutex
	counts map[string]int
}

func (c *tally) add(name string, n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.counts == nil {
		c.counts = map[string]int{}
	}
	c.counts[name] += n
}

// check prints the counts and fails for each of the names with 0.
func (c *tally) check(t testing.TB, names ...string) {
	t.Helper()
	for _, name := range names {
		if c.counts[name] == 0 {
			t.Errorf("compared: no %s at all", name)
		}
	}
	var lines []string
	for name, n := range c.counts {
		lines = append(lines, fmt.Sprintf("%8d %s", n, name))
	}
	slices.SortFunc(lines, func(a, b string) int { return strings.Compare(a[9:], b[9:]) })
	t.Logf("compared:\n%s", strings.Join(lines, "\n"))
}
