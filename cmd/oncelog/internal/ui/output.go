package ui

import (
	"bufio"
	"bytes"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/oncelog/oncelog/batch"
)

// Formats of output.
const (
	FormatText = "text"
	FormatWide = "wide"
	FormatJSON = "json"
)

// Output writes rows. A row has named values in a fixed order, which depends on its kind. In
// JSON each row is an object on a line of its own, which begins with its kind and the file that
// it is about. As text, the rows about a file are aligned tables, one for each kind, below the
// name of the file. It is not safe for concurrent use.
//
//	out.file("orders-0/00000000000000000000.index")
//	out.begin("offset_index")
//	out.int("offset", 8)
//	out.int("pos", 356)
//	out.end()
//
// An error of the writer is kept, and returned by flush.
type Output struct {
	w    *bufio.Writer
	JSON bool
	// terminal is set if the output goes to a terminal, not to a program.
	terminal bool
	label    string // name of the file, for JSON
	line     []byte // the current row in JSON
	scratch  []byte // for one value
	table    table  // text
	err      error  // of w
}

// NewOutput returns an output of one of these formats.
func NewOutput(w io.Writer, format string) (*Output, error) {
	o := &Output{w: bufio.NewWriterSize(w, 1<<16), JSON: format == FormatJSON}
	o.table.w = o.w
	switch columns := TerminalWidth(w); format {
	case FormatText:
		o.table.columns, o.terminal = columns, columns > 0
	case FormatWide:
		o.terminal = columns > 0
	case FormatJSON:
	default:
		return nil, fmt.Errorf("output format %q is unknown: want %s, %s or %s", format, FormatText, FormatWide, FormatJSON)
	}
	return o, nil
}

// File sets the file that the next rows are about; "" for none.
func (o *Output) File(path string) {
	o.label = path
	if !o.JSON {
		o.table.title(path)
	}
}

// Begin starts a row. All rows of a kind have the same names in the same order.
func (o *Output) Begin(kind string) { o.start(kind, false) }

// BeginChild starts a row that belongs to the row of another kind above it.
func (o *Output) BeginChild(kind string) { o.start(kind, true) }

func (o *Output) start(kind string, child bool) {
	if !o.JSON {
		o.table.begin(kind, child)
		return
	}
	o.line = append(o.line[:0], `{"kind":`...)
	o.line = appendJSONString(o.line, kind)
	if o.label != "" {
		o.String("file", o.label)
	}
}

// name begins a member of the JSON object.
func (o *Output) name(name string) {
	o.line = append(o.line, ',', '"')
	o.line = append(o.line, name...)
	o.line = append(o.line, '"', ':')
}

// Int adds a number.
func (o *Output) Int(name string, v int64) {
	if !o.JSON {
		o.table.number(name, v)
		return
	}
	o.name(name)
	o.line = strconv.AppendInt(o.line, v, 10)
}

// Cell adds text to a table, aligned to the right if it is a number. Do not use it for JSON.
func (o *Output) Cell(name, text string, number bool) { o.table.cell(name, text, number) }

// Terminal reports whether the output goes to a terminal, not to a program.
func (o *Output) Terminal() bool { return o.terminal }

// Writer returns the output for text between tables.
func (o *Output) Writer() io.Writer { return o.w }

// Size adds a number of bytes. On a terminal it has a unit.
func (o *Output) Size(name string, bytes int64) {
	if o.terminal {
		o.table.cell(name, SizeText(bytes), true)
		return
	}
	o.Int(name, bytes)
}

// OptionalInt adds an int, or null if ok is false.
func (o *Output) OptionalInt(name string, v int64, ok bool) {
	switch {
	case ok:
		o.Int(name, v)
	case o.JSON:
		o.name(name)
		o.line = append(o.line, "null"...)
	default:
		o.table.cell(name, "-", false)
	}
}

// OptionalString adds a text that may be empty, which a table shows as a dash.
func (o *Output) OptionalString(name, v string) {
	if v == "" && !o.JSON {
		v = "-"
	}
	o.String(name, v)
}

// OptionalBool adds a bool. JSON omits it if it is unknown.
func (o *Output) OptionalBool(name string, v, known bool) {
	switch {
	case known:
		o.Bool(name, v)
	case !o.JSON:
		o.table.cell(name, "-", false)
	}
}

// Bool adds true or false.
func (o *Output) Bool(name string, v bool) {
	if !o.JSON {
		o.table.cell(name, strconv.FormatBool(v), false)
		return
	}
	o.name(name)
	o.line = strconv.AppendBool(o.line, v)
}

// String adds text, which a table shows quoted if it is not printable.
func (o *Output) String(name, v string) {
	if !o.JSON {
		o.table.cell(name, Printable(v), false)
		return
	}
	o.name(name)
	o.line = appendJSONString(o.line, v)
}

// Bytes adds a key or value: hex in JSON, and in a table quoted text if it is printable. nil is
// null.
func (o *Output) Bytes(name string, v []byte) {
	if !o.JSON {
		o.table.cell(name, BytesText(v), false)
		return
	}
	o.name(name)
	o.line = appendJSONHex(o.line, v)
}

// Decoded adds a key or value and its decoded form. JSON has both, the decoded one with the
// suffix "_decoded" in its name. A table has the decoded one if there is one.
func (o *Output) Decoded(name string, v []byte, meaning any) {
	switch {
	case meaning == nil:
		o.Bytes(name, v)
	case o.JSON:
		o.Bytes(name, v)
		o.Object(name+"_decoded", meaning)
	default:
		o.Object(name, meaning)
	}
}

// Object adds a value that encoding/json can marshal. JSON omits nil.
func (o *Output) Object(name string, v any) {
	if v == nil {
		if !o.JSON {
			o.table.cell(name, "-", false)
		}
		return
	}
	b, err := json.Marshal(v)
	if err != nil { // impossible for the types that are used here
		b, _ = json.Marshal(err.Error())
	}
	o.scratch = appendInertJSON(o.scratch[:0], b)
	o.encoded(name, o.scratch)
}

// encoded adds a value that is inert JSON already.
func (o *Output) encoded(name string, text []byte) {
	if !o.JSON {
		o.table.cell(name, string(text), false)
		return
	}
	o.name(name)
	o.line = append(o.line, text...)
}

// End completes the row.
func (o *Output) End() {
	if !o.JSON {
		o.table.end()
		return
	}
	o.line = append(o.line, '}', '\n')
	o.Write(o.line)
}

// Write writes bytes unchanged. It keeps the error of the writer.
func (o *Output) Write(b []byte) {
	if _, err := o.w.Write(b); err != nil {
		o.err = err
	}
}

// Failed reports whether the writer has failed, so that more output is useless.
func (o *Output) Failed() bool {
	if !o.JSON {
		// The table writes to w directly; an empty write returns its error.
		o.Write(nil)
	}
	return o.err != nil
}

// Flush writes the buffered rows, and returns the first error of the writer.
func (o *Output) Flush() error {
	if !o.JSON {
		o.table.flush()
	}
	return o.w.Flush()
}

// appendJSONString appends s as a JSON string.
func appendJSONString(dst []byte, s string) []byte {
	for i := range len(s) {
		if c := s[i]; c < ' ' || c > '~' || c == '"' || c == '\\' {
			return appendEscapedJSON(dst, s)
		}
	}
	dst = append(dst, '"')
	dst = append(dst, s...)
	return append(dst, '"')
}

// appendEscapedJSON is the slow path of appendJSONString. It also escapes <, > and &.
func appendEscapedJSON(dst []byte, s string) []byte {
	// Without the clone, every caller would have to allocate s on the heap, also for the fast path.
	b, _ := json.Marshal(strings.Clone(s)) // A string always marshals.
	return appendInertJSON(dst, b)
}

// appendJSONHex appends bytes in hex as a JSON string, or null for nil.
func appendJSONHex(dst, v []byte) []byte {
	if v == nil {
		return append(dst, "null"...)
	}
	dst = append(dst, '"')
	dst = hex.AppendEncode(dst, v)
	return append(dst, '"')
}

// textBytesMax is how many bytes of a key or value a table shows. JSON shows all.
const textBytesMax = 120

// BytesText returns a key or value for a table: quoted if it is printable text, otherwise hex
// with 0x. A long one is shortened, with its size.
func BytesText(v []byte) string {
	buffer := make([]byte, 0, 3*textBytesMax)
	return string(AppendBytesText(buffer, v))
}

// AppendBytesText appends the result of BytesText.
func AppendBytesText(dst, v []byte) []byte {
	if v == nil {
		return append(dst, "null"...)
	}
	head := v[:min(len(v), textBytesMax)]
	for cut := 0; len(head) < len(v) && cut < utf8.UTFMax-1 && !utf8.Valid(head); cut++ {
		head = head[:len(head)-1] // do not cut a character
	}
	switch {
	case plainLen(head) == len(head):
		dst = appendQuotedPlain(dst, head)
	case isText(head):
		dst = strconv.AppendQuote(dst, string(head))
	default:
		dst = append(dst, "0x"...)
		dst = hex.AppendEncode(dst, head)
	}
	if len(head) < len(v) {
		dst = append(dst, "… ("...)
		dst = strconv.AppendInt(dst, int64(len(v)), 10)
		dst = append(dst, " bytes)"...)
	}
	return dst
}

// appendQuotedPlain is a faster strconv.AppendQuote for printable ASCII.
func appendQuotedPlain(dst, text []byte) []byte {
	dst = append(dst, '"')
	for _, c := range text {
		if c == '"' || c == '\\' {
			dst = append(dst, '\\')
		}
		dst = append(dst, c)
	}
	return append(dst, '"')
}

func isText(b []byte) bool {
	for len(b) > 0 {
		r, size := utf8.DecodeRune(b)
		if r == utf8.RuneError && size == 1 || !unicode.IsPrint(r) && r != '\n' && r != '\t' {
			return false
		}
		b = b[size:]
	}
	return true
}

// Printable returns s, quoted if it is not printable.
func Printable(s string) string {
	for _, r := range s[plainLen(s):] {
		if r == utf8.RuneError || !unicode.IsPrint(r) {
			return strconv.Quote(s)
		}
	}
	if s == "" {
		return `""`
	}
	return s
}

// Text adds bytes as a JSON string, or null if they are not UTF-8.
func (o *Output) Text(name string, v []byte) {
	if v == nil || !utf8.Valid(v) {
		o.name(name)
		o.line = append(o.line, "null"...)
		return
	}
	o.String(name, string(v))
}

// Headers adds the headers of a record as a JSON array, with a pair of name and hex for each. JSON omits an empty array.
// The bytes are those that Object would write, but they need no reflection.
func (o *Output) Headers(name string, r *batch.Record) {
	if r.Headers.Len() == 0 {
		o.Object(name, nil)
		return
	}
	text := append(o.scratch[:0], '[')
	for key, value := range r.Headers.All() {
		text = append(text, '[')
		if bytes.ContainsAny(key, "<>&") {
			text = appendEscapedJSON(text, string(key))
		} else {
			text = appendJSONString(text, string(key))
		}
		text = append(text, ',')
		text = appendJSONHex(text, value)
		text = append(text, "],"...)
	}
	text[len(text)-1] = ']' // in place of the last comma
	o.scratch = text
	o.encoded(name, text)
}
