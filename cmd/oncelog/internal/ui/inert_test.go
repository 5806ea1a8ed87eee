package ui

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/cobra"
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
