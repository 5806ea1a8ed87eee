package ui

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/batch"
)

// hostile has an escape sequence, its form of one character, a delete, a carriage return, a turn of
// direction and a line feed, beside letters that must stay.
const hostile = "é\x1b[2J\u009b1m\x7f\r\u202e\n日"

func TestOutput_HostileText(t *testing.T) {
	for format, lines := range map[string]int{FormatText: 3, FormatJSON: 1} {
		var b bytes.Buffer
		o, err := NewOutput(&b, format)
		if err != nil {
			t.Fatal(err)
		}
		o.File(hostile + "\xff")
		o.Begin("row")
		o.String("name", hostile)
		o.Object("object", []string{hostile})
		if !o.JSON {
			o.Cell("cell", hostile+"\xff", false)
		}
		o.End()
		if err := o.Flush(); err != nil {
			t.Fatal(err)
		}
		if text := b.String(); strings.ContainsAny(text, "\x1b\u009b\x7f\r\u202e") || strings.Contains(text, "\xff") || strings.Count(text, "\n") != lines {
			t.Errorf("%s: %q", format, text)
		}
		var row struct {
			Name   string
			Object [1]string
		}
		if o.JSON && (json.Unmarshal(b.Bytes(), &row) != nil || row.Name != hostile || row.Object[0] != hostile) {
			t.Errorf("the values have changed: %s", b.Bytes())
		}
	}
}

// oddTexts has every byte and some odd characters at each place of a plain text, which fills two words and a rest.
func oddTexts() (texts []string) {
	pieces := []string{"", hostile, "é", "日", "e\u0301", "\u009b", "\u202e", "\u2028", "\ufffd"}
	for b := range 256 {
		pieces = append(pieces, string([]byte{byte(b)}))
	}
	const plain = " some ~ plain text~"
	for _, piece := range pieces {
		texts = append(texts, piece)
		for at := range len(plain) + 1 {
			texts = append(texts, plain[:at]+piece+plain[at:])
		}
	}
	return texts
}

// Two neighbours in a word could hide each other through a carry.
func TestPlainLen_EveryPairOfBytes(t *testing.T) {
	for pair := range 1 << 16 {
		for at := range 9 {
			text := []byte("0123456789")
			text[at], text[at+1] = byte(pair), byte(pair>>8)
			want := 0
			for want < len(text) && text[want] < utf8.RuneSelf && unicode.IsPrint(rune(text[want])) {
				want++
			}
			if plainLen(text) != want || plainLen(string(text)) != want {
				t.Fatalf("%q: got %d and %d, want %d", text, plainLen(text), plainLen(string(text)), want)
			}
		}
	}
}

// slowInert is appendInert without a fast path. It leaves the characters of keep as they are.
func slowInert(text, keep string) (inert string) {
	for c := range strings.SplitSeq(text, "") {
		r, _ := utf8.DecodeRuneInString(c)
		if !utf8.ValidString(c) || (acts(r) && !strings.Contains(keep, c)) {
			c = strings.Trim(strconv.Quote(c), `"`)
		}
		inert += c
	}
	return inert
}

// slowInertJSON is appendInertJSON without a fast path.
func slowInertJSON(text string) (inert string) {
	for _, r := range text {
		if acts(r) {
			inert += fmt.Sprintf(`\u%04x`, r)
		} else {
			inert += string(r)
		}
	}
	return inert
}

func TestFastPaths_AgreeWithTheGeneralOnes(t *testing.T) {
	for _, text := range oddTexts() {
		expect := func(what string, got, want any) {
			if got != want {
				t.Fatalf("%s of %q: got %#v, want %#v", what, text, got, want)
			}
		}
		line := slowInert(text, "")
		expect("InertLine", InertLine(text), line)
		expect("AppendInert", string(AppendInert(nil, []byte(text))), slowInert(text, "\n\t"))
		expect("appendInertJSON", string(appendInertJSON(nil, []byte(text))), slowInertJSON(text))

		var cells table
		expect("the width", cells.add(text), WidthOf(line))
		expect("the cell", string(cells.text), line)

		shown := "0x" + hex.EncodeToString([]byte(text))
		if isText([]byte(text)) {
			shown = strconv.Quote(text)
		}
		expect("BytesText", BytesText([]byte(text)), shown)

		shown = text
		if text == "" || strings.ContainsFunc(text, func(r rune) bool { return r == utf8.RuneError || !unicode.IsPrint(r) }) {
			shown = strconv.Quote(text)
		}
		expect("Printable", Printable(text), shown)
	}
}

// recordWith returns a record that has these headers.
func recordWith(t *testing.T, headers ...batch.RecordHeader) *batch.Record {
	var w batch.Builder
	w.Reset(nil, batch.Plain)
	w.Add(1, nil, nil, headers...)
	b, err := w.Finish()
	if err != nil {
		t.Fatal(err)
	}
	var records batch.Records
	t.Cleanup(records.Close)
	records.Reset(b)
	if !records.Next() {
		t.Fatal(records.Err())
	}
	return records.Record()
}

// printedRows returns an output with one row for each odd text, to which add adds the values.
func printedRows(t *testing.T, format string, add func(o *Output, text string)) string {
	var b strings.Builder
	o, err := NewOutput(&b, format)
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range oddTexts() {
		o.Begin("row")
		add(o, text)
		o.End()
	}
	if err := o.Flush(); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

func TestOutput_HeadersAgreeWithObject(t *testing.T) {
	for _, format := range []string{FormatText, FormatJSON} {
		got := printedRows(t, format, func(o *Output, text string) {
			key := strings.ToValidUTF8(text, "?")
			o.Headers("none", recordWith(t))
			o.Headers("two", recordWith(t, batch.RecordHeader{Key: key, Value: []byte(text)}, batch.RecordHeader{Key: "null"}))
		})
		want := printedRows(t, format, func(o *Output, text string) {
			key := strings.ToValidUTF8(text, "?")
			o.Object("none", nil)
			o.Object("two", [][2]any{{key, hex.EncodeToString([]byte(text))}, {"null", nil}})
		})
		if got != want {
			t.Errorf("%s: the outputs differ", format)
		}
	}
}

func TestOutput_NoByteActsOnATerminal(t *testing.T) {
	for format, headings := range map[string]int{FormatText: 1, FormatJSON: 0} {
		printed := printedRows(t, format, func(o *Output, text string) {
			o.String("string", text)
			o.Bytes("bytes", []byte(text))
			o.Object("object", []string{text})
			o.Headers("headers", recordWith(t, batch.RecordHeader{Key: strings.ToValidUTF8(text, "?"), Value: []byte(text)}))
			if o.JSON {
				o.Text("text", []byte(text))
			} else {
				o.Cell("cell", text, false)
			}
		})
		lines := strings.Split(strings.TrimSuffix(printed, "\n"), "\n")
		if want := headings + len(oddTexts()); len(lines) != want {
			t.Errorf("%s: got %d lines, want %d", format, len(lines), want)
		}
		for _, line := range lines {
			if !utf8.ValidString(line) || strings.ContainsFunc(line, unicode.IsControl) || strings.ContainsAny(line, "\u202e\u2028") {
				t.Fatalf("%s: %q", format, line)
			}
		}
	}
}

func TestExecute_HostileText(t *testing.T) {
	cmd := &cobra.Command{RunE: func(cmd *cobra.Command, _ []string) error {
		fmt.Fprintln(cmd.ErrOrStderr(), hostile)
		return errors.New(InertLine(hostile + "\xff"))
	}}
	var stdout, stderr bytes.Buffer
	Execute(cmd, []string{}, &stdout, &stderr)
	const escaped = `é\x1b[2J\u009b1m\x7f\r\u202e`
	if want := escaped + "\n日\noncelog: " + escaped + `\n日\xff` + "\n"; stderr.String() != want {
		t.Errorf("got %q, want %q", stderr.String(), want)
	}
}
