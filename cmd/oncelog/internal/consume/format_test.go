package consume

import (
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/topic"
)

// TestFormat_Terminal: a terminal gets the escape sequences of the format, and none of a record.
func TestFormat_Terminal(t *testing.T) {
	for terminal, want := range map[bool]string{false: "\x1b[1m\x1b[2J\n", true: "\x1b[1m\\x1b[2J\n"} {
		format, err := parseFormat(`\x1b[1m%v`, terminal, false)
		if err != nil {
			t.Fatal(err)
		}
		var line []byte
		for _, part := range format {
			line = part(line, topic.Partition{}, &batch.Record{Value: []byte("\x1b[2J\n")})
		}
		if string(line) != want {
			t.Errorf("terminal %v: got %q, want %q", terminal, line, want)
		}
	}
}
