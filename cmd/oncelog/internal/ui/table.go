package ui

import (
	"bufio"
	"strconv"
	"strings"
	"unicode"
)

// Limits of the rows that a table buffers to determine the width of its columns.
const (
	tableRowsMax  = 200
	columnWidth   = 60  // a wider cell does not widen its column, but shifts the rest of its row
	nameWidth     = 100 // the same for the first column, which has the name of the row
	childIndent   = "    "
	columnGap     = "  "
	tableBytesMax = 1 << 20
)

// table prints rows in aligned columns. It buffers some rows to determine the widths, and uses
// these for all following rows, so that a long file needs little memory.
type table struct {
	w       *bufio.Writer
	kinds   []*tableKind // of the current file, few
	rows    []tableRow
	size    int // bytes in rows
	current tableRow
	titled  bool // something was printed before, so the next title follows a blank line
	columns int  // width of the terminal; 0: all columns are printed
}

// tableKind has the columns of a kind of rows.
type tableKind struct {
	name    string
	child   bool
	columns []column
	headed  bool // the column names were printed
	// narrowed is set if columns are hidden.
	narrowed bool
}

type column struct {
	name   string
	width  int // of the widest cell seen
	right  bool
	hidden bool // the terminal is too narrow for it
}

// leastFirst are the columns that are hidden on a narrow terminal, in this order.
var leastFirst = []string{
	// of batches
	"magic", "attributes", "delete_horizon_ms", "crc", "base_ts", "ts_type", "leader_epoch", "codec", "last_sequence",
	"base_sequence", "control", "last_offset", "transactional", "max_ts",
	// of partitions
	"producers", "batches", "segments", "aborted", "open", "complete", "records",
	// of transactions and groups
	"updated", "timeout", "start", "last_write", "last_stable", "held_bytes", "generation", "protocol",
}

// moreColumns ends the line with the column names if columns are hidden.
const moreColumns = columnGap + "…"

// hide hides columns that do not fit into room. For the last one only the width of its name
// counts, because long text there can wrap.
func (k *tableKind) hide(room int) {
	if k.child {
		room -= len(childIndent)
	}
	need := -len(columnGap)
	for i := range k.columns {
		c := &k.columns[i]
		width := c.width
		if i == len(k.columns)-1 && !c.right {
			width = WidthOf(c.name)
		}
		need += width + len(columnGap)
	}
	if need > room {
		room -= WidthOf(moreColumns)
	}
	for _, name := range leastFirst {
		for i := range k.columns {
			if c := &k.columns[i]; need > room && c.name == name {
				c.hidden = true
				k.narrowed = true
				need -= c.width + len(columnGap)
			}
		}
	}
}

type tableRow struct {
	kind  *tableKind
	cells []string
}

// title begins the tables of another file.
func (t *table) title(name string) {
	t.flush()
	t.kinds = nil
	if name == "" {
		return
	}
	if t.titled {
		t.w.WriteByte('\n')
	}
	t.titled = true
	t.w.WriteString(InertLine(name))
	t.w.WriteByte('\n')
}

func (t *table) begin(kind string, child bool) {
	t.current = tableRow{kind: t.kind(kind, child)}
}

// kind returns the kind of that name, and creates it if necessary.
func (t *table) kind(name string, child bool) *tableKind {
	for _, k := range t.kinds {
		if k.name == name {
			return k
		}
	}
	k := &tableKind{name: name, child: child}
	t.kinds = append(t.kinds, k)
	return k
}

func (t *table) number(name string, v int64) { t.cell(name, strconv.FormatInt(v, 10), true) }

// cell adds the next cell of the row.
func (t *table) cell(name, text string, right bool) {
	text = InertLine(text)
	k, i := t.current.kind, len(t.current.cells)
	if i == len(k.columns) {
		k.columns = append(k.columns, column{name: name, width: WidthOf(name)})
	}
	c := &k.columns[i]
	c.right = c.right || right
	if width := WidthOf(text); width <= columnWidth || i == 0 && width <= nameWidth {
		c.width = max(c.width, width)
	}
	t.current.cells = append(t.current.cells, text)
	t.size += len(text)
}

func (t *table) end() {
	t.rows = append(t.rows, t.current)
	t.current = tableRow{}
	if len(t.rows) >= tableRowsMax || t.size >= tableBytesMax {
		t.flush()
	}
}

// flush prints the buffered rows.
func (t *table) flush() {
	for _, r := range t.rows {
		k := r.kind
		if !k.headed {
			if k.headed = true; t.columns > 0 {
				k.hide(t.columns)
			}
			names := make([]string, len(k.columns))
			for i, c := range k.columns {
				names[i] = strings.ToUpper(c.name)
			}
			t.print(k, names)
			if k.narrowed {
				t.w.WriteString(moreColumns)
			}
			t.w.WriteByte('\n')
		}
		t.print(k, r.cells)
		t.w.WriteByte('\n')
	}
	t.rows, t.size = t.rows[:0], 0
}

// print writes the cells of one line, without trailing spaces.
func (t *table) print(k *tableKind, cells []string) {
	if k.child {
		t.w.WriteString(childIndent)
	}
	gap := "" // before the next cell
	for i, text := range cells {
		c := k.columns[i]
		if c.hidden {
			continue
		}
		t.w.WriteString(gap)
		gap = columnGap
		pad := strings.Repeat(" ", max(0, c.width-WidthOf(text)))
		if c.right {
			t.w.WriteString(pad)
		} else {
			gap = pad + columnGap
		}
		t.w.WriteString(text)
	}
}

// WidthOf returns approximately how many columns of a terminal a text takes: two for East Asian
// characters and emoji, none for combining marks.
func WidthOf(text string) (n int) {
	for _, r := range text {
		switch {
		case r < 0x300:
			n++
		case unicode.In(r, unicode.Mn, unicode.Me, unicode.Cf):
		case unicode.In(r, unicode.Han, unicode.Hiragana, unicode.Katakana, unicode.Hangul), r >= 0xff01 && r <= 0xff60, r >= 0x1f300 && r <= 0x1faff:
			n += 2
		default:
			n++
		}
	}
	return n
}
