package ui

import (
	"bytes"
	"strings"
	"testing"
)

// TestTable_NarrowTerminal checks that the least important columns are hidden, and stay hidden.
func TestTable_NarrowTerminal(t *testing.T) {
	for _, c := range []struct {
		columns int
		want    string
	}{
		{0, "PARTITION  SEGMENTS  BYTES  PRODUCERS  TEXT\norders-0          1   2048          3  sound\n"},
		{44, "PARTITION  SEGMENTS  BYTES  PRODUCERS  TEXT\norders-0          1   2048          3  sound\n"},
		{43, "PARTITION  SEGMENTS  BYTES  PRODUCERS  TEXT\norders-0          1   2048          3  sound\n"},
		{42, "PARTITION  SEGMENTS  BYTES  TEXT  …\norders-0          1   2048  sound\n"},
		{30, "PARTITION  BYTES  TEXT  …\norders-0    2048  sound\n"},
		{5, "PARTITION  BYTES  TEXT  …\norders-0    2048  sound\n"},
	} {
		var b bytes.Buffer
		o, err := NewOutput(&b, FormatText)
		if err != nil {
			t.Fatal(err)
		}
		o.table.columns = c.columns
		row := func() {
			o.Begin("partition")
			o.String("partition", "orders-0")
			o.Int("segments", 1)
			o.Int("bytes", 2048)
			o.Int("producers", 3)
			o.String("text", "sound")
			o.End()
		}
		if row(); o.Flush() != nil || b.String() != c.want {
			t.Errorf("%d columns:\n%s\nwant\n%s", c.columns, b.String(), c.want)
		}
		if row(); o.Flush() != nil || !strings.HasSuffix(c.want, strings.TrimPrefix(b.String(), c.want)) {
			t.Errorf("%d columns, later: %s", c.columns, b.String())
		}
	}
}

func TestOutput_SizeOnTerminal(t *testing.T) {
	for terminal, want := range map[bool]string{false: "BYTES\n 2048\n", true: "  BYTES\n2.0 KiB\n"} {
		var b bytes.Buffer
		o, err := NewOutput(&b, FormatText)
		if err != nil {
			t.Fatal(err)
		}
		o.terminal = terminal
		o.Begin("partition")
		o.Size("bytes", 2048)
		o.End()
		if err := o.Flush(); err != nil || b.String() != want {
			t.Errorf("terminal %v: %q, want %q", terminal, b.String(), want)
		}
	}
}
