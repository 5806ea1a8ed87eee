package consume

import (
	"bytes"
	"context"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/vfs"
)

// TestConsume_InvalidRecords reads batches with valid checksums and invalid records. As in the
// Java consumer, the records before the invalid one are delivered. If there are extra bytes
// after the last record, that is detected before the last one is delivered.
func TestConsume_InvalidRecords(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(b []byte) []byte
		want   string // delivered values; x and y are from the batch before
		text   string
	}{
		{name: "bytes behind the last record", change: func(b []byte) []byte { return append(b, 0) }, want: "x y a b", text: "left over"},
		{name: "last record cut", change: func(b []byte) []byte { return b[:len(b)-1] }, want: "x y a b", text: "record 2"},
		{name: "second record too long", change: func(b []byte) []byte {
			size := (len(b) - batch.HeaderSize) / 3
			b[batch.HeaderSize+size] = 0x7e
			return b
		}, want: "x y a", text: "record 1"},
		{name: "unknown codec", change: func(b []byte) []byte { b[22] |= 6; return b }, want: "x y", text: "codec"},
		{name: "bytes are none of the codec", change: func(b []byte) []byte { b[22] |= 1; return b }, want: "x y", text: "none can be decompressed"},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := clitest.LogDirectoryOf(t, clitest.Built(t, 0, nil, "x", "y"), clitest.Built(t, 2, c.change, "a", "b", "c"), clitest.Built(t, 5, nil, "z"))
			kinds, stderr, code := clitest.RunJSON(t, NewCommand(), dir, "--topic", "t")
			var values []string
			for _, r := range kinds["record"] {
				values = append(values, r.Text("value"))
			}
			want := strings.NewReplacer("x", "78", "y", "79", "a", "61", "b", "62").Replace(c.want)
			if got := strings.Join(values, " "); got != want {
				t.Errorf("values %s, want %s", got, want)
			}
			place := filepath.Join(dir, "t-0", "00000000000000000000.log") + " is damaged in the batch at offset 2: "
			if code != ui.ExitDamaged || !strings.Contains(stderr, place) || !strings.Contains(stderr, c.text) {
				t.Errorf("exit code %d: %s, want %q and %q", code, stderr, place, c.text)
			}
			kinds, stderr, code = clitest.RunJSON(t, NewCommand(), dir, "--topic", "t", "--from", "5")
			if code != ui.ExitOK || len(kinds["record"]) != 1 {
				t.Errorf("behind it: %v, exit code %d: %s", kinds, code, stderr)
			}
		})
	}
}

func TestParseStartingPoint(t *testing.T) {
	at := func(s string) int64 {
		v, err := time.Parse(time.RFC3339Nano, s)
		if err != nil {
			t.Fatal(err)
		}
		return v.UnixMilli()
	}
	for _, c := range []struct {
		text string
		want startingPoint
	}{
		{"earliest", startingPoint{kind: startEarliest}},
		{"earliest-local", startingPoint{kind: startLocal}},
		{"latest", startingPoint{kind: startLatest}},
		{"0", startingPoint{kind: startOffset}},
		{"2026", startingPoint{kind: startOffset, at: 2026}},
		{"9223372036854775807", startingPoint{kind: startOffset, at: 1<<63 - 1}},
		{"-10", startingPoint{kind: startLast, at: 10}},
		{"@0", startingPoint{kind: startTime}},
		{"@1700000000000", startingPoint{kind: startTime, at: 1_700_000_000_000}},
		{"2023-11-14T22:13:20Z", startingPoint{kind: startTime, at: 1_700_000_000_000}},
		{"2023-11-14T23:13:20+01:00", startingPoint{kind: startTime, at: 1_700_000_000_000}},
		{"2023-11-14T22:13:20.007Z", startingPoint{kind: startTime, at: 1_700_000_000_007}},
		{"2023-11-14T22:13:20.0070001Z", startingPoint{kind: startTime, at: 1_700_000_000_008}},
		{"2023-11-14 22:13:20", startingPoint{kind: startTime, at: 1_700_000_000_000}},
		{"2023-11-14 22:13:20.007", startingPoint{kind: startTime, at: 1_700_000_000_007}},
		{"2023-11-14T22:13:20", startingPoint{kind: startTime, at: 1_700_000_000_000}},
		{"2023-11-14 22:13", startingPoint{kind: startTime, at: 1_699_999_980_000}},
		{"2023-11-14", startingPoint{kind: startTime, at: 1_699_920_000_000}},
		{"1969-12-31T23:59:59.9995Z", startingPoint{kind: startTime, at: at("1970-01-01T00:00:00Z")}},
	} {
		got, err := parseStartingPoint(c.text)
		if err != nil || got != c.want {
			t.Errorf("%s: %+v, %v, want %+v", c.text, got, err, c.want)
		}
	}
	for _, text := range []string{"", "now", "Latest", "-0", "--1", "-1x", "1h", "+1", "1.5", "1e3", " 1",
		"@", "@-", "@--1", "@-1262304000", "@1s", "9223372036854775808",
		"2026-01", "2026-1-2", "2026-01-02 25:04", "2026-13-02T15:04:05Z", "15:04:05Z"} {
		if got, err := parseStartingPoint(text); err == nil || !strings.Contains(err.Error(), "--from") {
			t.Errorf("%q: %+v, %v", text, got, err)
		}
	}
}

// cancelingWriter cancels a context on the first write.
type cancelingWriter struct {
	bytes.Buffer
	cancel context.CancelFunc
}

func (w *cancelingWriter) Write(b []byte) (int, error) {
	w.cancel()
	return w.Buffer.Write(b)
}

// TestConsume_Stopped checks that a stopped run ends after the records that it has read, and
// says how to continue.
func TestConsume_Stopped(t *testing.T) {
	const records = 600 // per batch: more than half of what is read at once
	values := slices.Repeat([]string{strings.Repeat("v", 1000)}, records)
	dir := clitest.LogDirectoryOf(t, clitest.Built(t, 0, nil, values...), clitest.Built(t, records, nil, values...))
	ctx, cancel := context.WithCancel(t.Context())
	w := &cancelingWriter{cancel: cancel}
	out, err := ui.NewOutput(w, ui.FormatJSON)
	if err != nil {
		t.Fatal(err)
	}
	c := &consumer{source: source{fs: vfs.Machine(), dirs: []string{dir}, topics: []string{"t"}},
		print: recordPrinter{out: out}, stderr: io.Discard, progress: &ui.Progress{}}
	err = c.run(ctx)
	if err == nil || ui.ExitCode(err) != ui.ExitFailed || err.Error() != "stopped: continue with --from 600" {
		t.Errorf("got %v", err)
	}
	if got := len(clitest.ObjectsByKind(t, w.Bytes())["record"]); got != records {
		t.Errorf("%d records, want %d", got, records)
	}
	if err := c.run(ctx); ui.ExitCode(err) != ui.ExitFailed || !strings.Contains(err.Error(), "stopped") {
		t.Errorf("stopped before it began: %v", err)
	}
}
