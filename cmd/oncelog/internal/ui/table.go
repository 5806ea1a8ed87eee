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
	cells   []tableCell // of rows and current
	text    []byte      // of cells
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

// tableRow is a range of table.cells.
type tableRow struct {
	kind     *tableKind
	from, to int
}

// tableCell is a range of table.text, with its width on a terminal.
type tableCell struct{ from, to, width int }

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
	t.current = tableRow{kind: t.kind(kind, child), from: len(t.cells)}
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

func (t *table) number(name string, v int64) {
	digits := strconv.AppendInt(make([]byte, 0, 20), v, 10)
	t.cell(name, string(digits), true)
}

// cell adds the next cell of the row.
func (t *table) cell(name, text string, right bool) {
	k, i := t.current.kind, len(t.cells)-t.current.from
	if i == len(k.columns) {
		k.columns = append(k.columns, column{name: name, width: WidthOf(name)})
	}
	c := &k.columns[i]
	c.right = c.right || right
	width := t.add(text)
	if width <= columnWidth || (i == 0 && width <= nameWidth) {
		c.width = max(c.width, width)
	}
}

// add appends a cell with the inert form of a text, and returns its width.
func (t *table) add(text string) int {
	from, plain := len(t.text), plainLen(text)
	t.text = append(t.text, text[:plain]...)
	width := plain
	if plain < len(text) {
		t.text = appendInert(t.text, text[plain:], false)
		width += WidthOf(string(t.text[from+plain:]))
	}
	t.cells = append(t.cells, tableCell{from, len(t.text), width})
	return width
}

func (t *table) end() {
	t.current.to = len(t.cells)
	t.rows = append(t.rows, t.current)
	t.current = tableRow{}
	if len(t.rows) >= tableRowsMax || len(t.text) >= tableBytesMax {
		t.flush()
	}
}

// flush prints the buffered rows. A row that has not ended is lost.
func (t *table) flush() {
	for _, r := range t.rows {
		k := r.kind
		if !k.headed {
			if k.headed = true; t.columns > 0 {
				k.hide(t.columns)
			}
			names := len(t.cells)
			for _, c := range k.columns {
				t.add(strings.ToUpper(c.name))
			}
			t.print(k, t.cells[names:])
			if k.narrowed {
				t.w.WriteString(moreColumns)
			}
			t.w.WriteByte('\n')
		}
		t.print(k, t.cells[r.from:r.to])
		t.w.WriteByte('\n')
	}
	t.rows = t.rows[:0]
	t.cells = t.cells[:0]
	t.text = t.text[:0]
}

// spaces is enough for the gap between two cells and the padding of both.
var spaces = strings.Repeat(" ", 2*nameWidth+len(columnGap))

// print writes the cells of one line, without trailing spaces.
func (t *table) print(k *tableKind, cells []tableCell) {
	line := t.w.AvailableBuffer()
	if k.child {
		line = append(line, childIndent...)
	}
	gap := 0 // before the next cell
	for i, cell := range cells {
		c := &k.columns[i]
		if c.hidden {
			continue
		}
		pad := max(0, c.width-cell.width)
		if c.right {
			gap += pad
			pad = 0
		}
		line = append(line, spaces[:gap]...)
		line = append(line, t.text[cell.from:cell.to]...)
		gap = pad + len(columnGap)
	}
	t.w.Write(line)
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
