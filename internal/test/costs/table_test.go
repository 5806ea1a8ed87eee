package costs

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// The columns of the table.
const (
	calls = iota
	flushes
	read
	written
	fetches
	reads
	allocs
	allocated
	statements
	wakeups
	micros
	columnCount
)

var columns = [columnCount]struct {
	name, meaning string
	noise         int64 // a difference from the file up to this size never counts
	step          int64 // what a larger store may add once, as when an index no longer fits in memory
	isVolume      bool  // it may grow with what an operation lists
}{
	calls:      {"calls", "calls of the file system", 2, 4, false},
	flushes:    {"flushes", "those of the calls that sync", 0, 0, false},
	read:       {"read", "bytes read from files", 4 << 10, 8 << 10, true},
	written:    {"written", "bytes written to files", 512, 1 << 10, true},
	fetches:    {"fetches", "calls of Store.Fetch", 0, 0, false},
	reads:      {"reads", "reads of a partition, also those that find nothing", 1, 1, false},
	allocs:     {"allocs", "allocations, including those of the file system in memory", 20, 20, true},
	allocated:  {"allocated", "their bytes", 16 << 10, 16 << 10, true},
	statements: {"statements", "statements that the product has executed, and turns of its loops", 200, 500, true},
	wakeups:    {"wakeups", "its waits for a channel or a timer, and the goroutines that it has started", 10, 10, true},
	micros:     {"micros", "microseconds of simulated time for which the caller has waited", 0, 0, false},
}

// counts are the cost of one operation on one store.
type counts [columnCount]int64

// unknown marks a count that cannot be taken without noise.
const unknown = -1

func (c counts) minus(before counts) counts {
	for i := range c {
		c[i] -= before[i]
	}
	return c
}

const (
	larger    = 10  // the factor between the two sizes of a shape
	growthMax = 1.5 // of a count that should not grow. It leaves room for the further steps of a search.
	// statementsGrowthMax replaces growthMax for the statements, because a short loop adds only a few per cent to them.
	statementsGrowthMax = 1.01
	changeMax           = 1.25 // between a count and the file
	doubled             = 2    // between the file and an earlier commit
)

// needs declares with which parts of a store the cost of an operation may grow, at most in proportion.
type needs struct {
	touches parts  // every count may grow with these
	lists   parts  // only bytes, allocations and the work of the processor may grow with these, as when one file names all partitions
	walks   parts  // only statements may grow with these, as when a loop looks at all partitions
	noise   counts // what the operation adds to the noise of each column
	why     string // explains in the file what is not obvious
}

// exceeds reports whether a count is more than factor times another, and the difference is more than noise.
func (n needs) exceeds(column int, count int64, factor float64, other int64) bool {
	if count == unknown || other == unknown {
		return false
	}
	return float64(count) > factor*float64(other) && count-other > columns[column].noise+n.noise[column]
}

// verdict has a complaint about each column, or "".
type verdict [columnCount]string

// checkGrowth complains about the counts that grow by more than is declared, for a shape that grows in some parts.
func (n needs) checkGrowth(grows parts, usual, large counts) (v verdict) {
	for i, column := range columns {
		isListed := column.isVolume && n.lists&grows != 0
		isWalked := i == statements && n.walks&grows != 0
		factor := growthMax
		if isListed || isWalked || n.touches&grows != 0 {
			factor *= larger
		} else if i == statements {
			factor = statementsGrowthMax
		}
		if usual[i] != unknown && n.exceeds(i, large[i], factor, usual[i]+column.step) {
			v[i] = fmt.Sprintf("%s grows from %d to %d, by more than %v times", column.name, usual[i], large[i], factor)
		}
	}
	return v
}

// checkChange complains about the counts that are more than factor times what they were, or the reverse. A count that
// has fallen would otherwise hide a later rise.
func (n needs) checkChange(before, now counts, factor float64) (v verdict) {
	for i, column := range columns {
		switch {
		case before[i] == unknown && now[i] != unknown:
			v[i] = fmt.Sprintf("%s is %d, and was not counted", column.name, now[i])
		case n.exceeds(i, now[i], factor, before[i]):
			v[i] = fmt.Sprintf("%s has risen from %d to %d", column.name, before[i], now[i])
		case n.exceeds(i, before[i], factor, now[i]):
			v[i] = fmt.Sprintf("%s has fallen from %d to %d", column.name, before[i], now[i])
		}
	}
	return v
}

// checkDoubling complains about the counts that have more than doubled, except in the columns that are explained.
func (n needs) checkDoubling(then, now counts, explained []string) (v verdict) {
	for i, column := range columns {
		if n.exceeds(i, now[i], doubled, then[i]) && !slices.Contains(explained, column.name) {
			v[i] = fmt.Sprintf("%s has risen from %d to %d", column.name, then[i], now[i])
		}
	}
	return v
}

// explanations has, for each operation, the columns that may have doubled.
type explanations map[string][]string

// parseExplanations reads a text in the format of explained.txt. The script has removed the lines of other commits.
func parseExplanations(text string, sections []section) (explanations, error) {
	e := explanations{}
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		fields := strings.Split(line, " | ")
		if len(fields) != 4 || !slices.ContainsFunc(sections, func(s section) bool { return s.name == fields[1] }) {
			return nil, fmt.Errorf("the line %q must have a commit, an operation of the suite, columns and a reason", line)
		}
		e[fields[1]] = append(e[fields[1]], strings.Fields(fields[2])...)
	}
	return e, nil
}

// confirm returns the complaints about the columns of which another verdict complains too.
func (v verdict) confirm(other verdict) verdict {
	for i := range v {
		if other[i] == "" {
			v[i] = ""
		}
	}
	return v
}

func (v verdict) String() string {
	return strings.Join(slices.DeleteFunc(v[:], func(s string) bool { return s == "" }), "; ")
}

// pick returns, for each column, the value that would be at an index if the column were sorted.
func pick(runs []counts, index int) (c counts) {
	for i := range c {
		slices.SortFunc(runs, func(a, b counts) int { return cmp.Compare(a[i], b[i]) })
		c[i] = runs[index][i]
	}
	return c
}

// A row names one line of the table.
type row struct {
	operation, shape string
	size             int
}

func (r row) String() string { return fmt.Sprintf("%s, %s %d", r.operation, r.shape, r.size) }

// table has the counts of rows. It lacks those of an operation that the release does not have.
type table map[row]counts

const (
	shapeWidth = 18 // of the first column, with its indentation
	cellFormat = " %10s"
)

// format returns the text of the file, with the rows of some sections.
func (t table) format(sections []section) string {
	var b strings.Builder
	b.WriteString("# The work of each operation, for each shape of a store at two sizes. \"make costs\" rewrites this file.\n#\n")
	heading := fmt.Sprintf("%-*s %6s", shapeWidth, "  shape", "size")
	for _, column := range columns {
		fmt.Fprintf(&b, "# %-10s %s\n", column.name, column.meaning)
		heading += fmt.Sprintf(cellFormat, column.name)
	}
	fmt.Fprintf(&b, "# %-10s %s\n", "-", "not counted")
	for _, s := range sections {
		fmt.Fprintf(&b, "\n%s\n", s.name)
		for line := range strings.Lines(s.why) {
			fmt.Fprintf(&b, "  # %s\n", strings.TrimSpace(line))
		}
		fmt.Fprintln(&b, heading)
		for _, pair := range s.samples {
			for _, r := range s.rows(pair) {
				fmt.Fprintf(&b, "%-*s %6d%s\n", shapeWidth, "  "+r.shape, r.size, t.cells(r))
			}
		}
	}
	return b.String()
}

func (t table) cells(r row) (text string) {
	c, ok := t[r]
	if !ok {
		return fmt.Sprintf(cellFormat, "absent")
	}
	for _, count := range c {
		cell := strconv.FormatInt(count, 10)
		if count == unknown {
			cell = "-"
		}
		text += fmt.Sprintf(cellFormat, cell)
	}
	return text
}

// parseTable is the inverse of format.
func parseTable(text string) (table, error) {
	t, operation := table{}, ""
	for line := range strings.Lines(text) {
		fields := strings.Fields(line)
		switch {
		case len(fields) == 0 || fields[0] == "#" || fields[0] == "shape" || fields[len(fields)-1] == "absent":
			continue
		case line[0] != ' ':
			operation = strings.TrimSpace(line)
			continue
		}
		sizeAt := len(fields) - columnCount - 1
		if sizeAt < 1 {
			return nil, fmt.Errorf("the line %q lacks a column", line)
		}
		var numbers []int64
		for _, field := range fields[sizeAt:] {
			n, err := strconv.ParseInt(field, 10, 64)
			if field == "-" {
				n, err = unknown, nil
			}
			if err != nil {
				return nil, fmt.Errorf("the line %q: %w", line, err)
			}
			numbers = append(numbers, n)
		}
		t[row{operation, strings.Join(fields[:sizeAt], " "), int(numbers[0])}] = counts(numbers[1:])
	}
	return t, nil
}
