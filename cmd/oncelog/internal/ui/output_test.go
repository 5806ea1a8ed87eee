package ui

import (
	"bytes"
	"os"
	"strings"
	"testing"
	"time"
)

// rows writes one value of each type, twice.
func rows(o *Output) {
	o.File("a file")
	for _, n := range []int64{1, 1000} {
		o.Begin("outer")
		o.Int("count", n)
		o.OptionalInt("maybe", n, n == 1)
		o.Bool("yes", true)
		o.OptionalBool("known", false, n == 1)
		o.String("name", "tab\there")
		o.End()
		o.BeginChild("inner")
		o.Bytes("null", nil)
		o.Bytes("empty", []byte{})
		o.Bytes("text", []byte("grün\n"))
		o.Bytes("binary", []byte{0xff, 0})
		o.Decoded("meaning", []byte{1}, map[string]int{"a": 1})
		o.Decoded("none", []byte{1}, nil)
		o.Object("missing", nil)
		o.End()
	}
}

func TestOutputJSON(t *testing.T) {
	var b bytes.Buffer
	o, err := NewOutput(&b, FormatJSON)
	if err != nil {
		t.Fatal(err)
	}
	rows(o)
	if err := o.Flush(); err != nil {
		t.Fatal(err)
	}
	want := `{"kind":"outer","file":"a file","count":1,"maybe":1,"yes":true,"known":false,"name":"tab\there"}
{"kind":"inner","file":"a file","null":null,"empty":"","text":"6772c3bc6e0a","binary":"ff00","meaning":"01","meaning_decoded":{"a":1},"none":"01"}
{"kind":"outer","file":"a file","count":1000,"maybe":null,"yes":true,"name":"tab\there"}
`
	if got := b.String(); !strings.HasPrefix(got, want) || strings.Count(got, "\n") != 4 {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestOutputText(t *testing.T) {
	var b bytes.Buffer
	o, err := NewOutput(&b, FormatText)
	if err != nil {
		t.Fatal(err)
	}
	rows(o)
	o.File("another")
	if err := o.Flush(); err != nil {
		t.Fatal(err)
	}
	want := `a file
COUNT  MAYBE  YES   KNOWN  NAME
    1      1  true  false  "tab\there"
    NULL  EMPTY  TEXT      BINARY  MEANING  NONE  MISSING
    null  ""     "grün\n"  0xff00  {"a":1}  0x01  -
 1000      -  true  -      "tab\there"
    null  ""     "grün\n"  0xff00  {"a":1}  0x01  -

another
`
	if got := b.String(); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

// TestOutput_Alignment checks rows with characters that take two columns of a terminal, or
// none.
func TestOutput_Alignment(t *testing.T) {
	var b bytes.Buffer
	o, err := NewOutput(&b, FormatText)
	if err != nil {
		t.Fatal(err)
	}
	long := "order-enrichment-service-8c4f9a52-0c1d-4a53-9d2e-5b7c1f3e8a90-12"
	for _, id := range []string{long, "日本語", "e\u0301"} {
		o.Begin("transaction")
		o.String("id", id)
		o.Int("epoch", 7)
		o.End()
	}
	if err := o.Flush(); err != nil {
		t.Fatal(err)
	}
	pad := func(n int) string { return strings.Repeat(" ", len(long)-n) }
	want := "ID" + pad(2) + "  EPOCH\n" + long + "      7\n日本語" + pad(6) + "      7\ne\u0301" + pad(1) + "      7\n"
	if got := b.String(); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestBytesText(t *testing.T) {
	for _, c := range []struct{ value, want string }{
		{strings.Repeat("x", 120), `"` + strings.Repeat("x", 120) + `"`},
		{strings.Repeat("x", 121), `"` + strings.Repeat("x", 120) + `"… (121 bytes)`},
		{strings.Repeat("x", 119) + "é", `"` + strings.Repeat("x", 119) + `"… (121 bytes)`},
		{"\x00", "0x00"},
		{strings.Repeat("\x80", 121), "0x" + strings.Repeat("80", 117) + "… (121 bytes)"},
	} {
		if got := BytesText([]byte(c.value)); got != c.want {
			t.Errorf("%q: got %s, want %s", c.value, got, c.want)
		}
	}
}

// TestProgress checks that progress is shown only on terminals, and only for long work.
func TestProgress(t *testing.T) {
	file, err := os.Create(t.TempDir() + "/no-terminal")
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	if p := NewProgress(file); p.W != nil {
		t.Error("progress into a file")
	}
	if p := NewProgress(&bytes.Buffer{}); p.W != nil {
		t.Error("progress into a buffer")
	}
	var b bytes.Buffer
	p := &Progress{W: &b, Started: time.Now()}
	p.Add("a", 1<<20)
	p.Done()
	if b.Len() != 0 {
		t.Errorf("progress in the first second: %q", b.String())
	}
	p.Started = p.Started.Add(-time.Hour)
	p.Add("a", 1<<20)
	p.Add("a", 1<<20) // too soon after the last update
	p.Done()
	if got := b.String(); strings.Count(got, "MiB/s") != 1 || !strings.HasSuffix(got, "\r\x1b[K") {
		t.Errorf("got %q", got)
	}
}
