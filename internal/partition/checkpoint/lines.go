package checkpoint

import (
	"bytes"
	"fmt"
	"strconv"
	"strings"

	"github.com/oncelog/oncelog/internal/basics/text"
)

// version is the only version of files with entries.
const version = 0

// lines iterates over the lines of a file. Like Java's reader it accepts "\n", "\r\n" and
// "\r" as the end of a line, and a last line without one.
type lines struct {
	rest []byte
	n    int // number of the last line returned, from 1
}

// newLines returns the lines of a file, in any encoding that decode knows.
func newLines(b []byte) *lines { return &lines{rest: decode(b)} }

// next returns the next line without its end.
func (s *lines) next() (string, bool) {
	s.n++
	if len(s.rest) == 0 {
		return "", false
	}
	end := bytes.IndexAny(s.rest, "\r\n")
	if end < 0 {
		end = len(s.rest)
	}
	line, rest := s.rest[:end], s.rest[end:]
	switch {
	case bytes.HasPrefix(rest, []byte("\r\n")):
		rest = rest[2:]
	case len(rest) > 0:
		rest = rest[1:]
	}
	s.rest = rest
	return string(line), true
}

// checkEncoding returns a *FormatError if Kafka does not accept the encoding of a file that this
// package reads.
func checkEncoding(b []byte) error {
	if text.HasMark(b) {
		return &FormatError{Line: 1, Reason: "a byte order mark, which Kafka does not accept: save the file as UTF-8 without one"}
	}
	return nil
}

// CheckEntries returns a *FormatError if Kafka does not accept the form of a file with entries
// that this package reads, because an editor added a mark, spaces or empty lines.
func CheckEntries(b []byte) error {
	if err := checkEncoding(b); err != nil {
		return err
	}
	s := newLines(b)
	for line, ok := s.next(); ok; line, ok = s.next() {
		if trimmed := strings.TrimSpace(line); trimmed == "" || trimmed[0] != line[0] || s.n <= 2 && trimmed != line {
			return s.errorf("%s, which Kafka does not accept: remove the spaces or the line", excerpt(line))
		}
	}
	return nil
}

// errorf returns an error for the last line returned.
func (s *lines) errorf(format string, args ...any) error {
	return &FormatError{Line: s.n, Reason: fmt.Sprintf(format, args...)}
}

// readEntries reads the two header lines, calls entry with the fields of every later
// line, and compares the number of entries with the header. An entry has fieldsWanted
// fields; shape describes them in errors.
func readEntries(b []byte, shape string, fieldsWanted int, entry func(s *lines, fields []string) error) error {
	if len(b) == 0 {
		return nil
	}
	s := newLines(b)
	line, _ := s.next()
	v, err := strconv.ParseInt(strings.TrimSpace(line), 10, 32)
	if err != nil {
		return s.errorf("want the version, got %s", excerpt(line))
	}
	if v != version {
		return s.errorf("version %d is unknown; this program reads version %d", v, version)
	}
	line, ok := s.next()
	if !ok {
		return s.errorf("the file ends before the number of entries")
	}
	want, err := strconv.ParseInt(strings.TrimSpace(line), 10, 32)
	if err != nil || want < 0 {
		return s.errorf("want the number of entries, got %s", excerpt(line))
	}
	var n int64
	for line, ok = s.next(); ok; line, ok = s.next() {
		if n == want && len(bytes.TrimSpace(s.rest)) == 0 && strings.TrimSpace(line) == "" {
			return nil // empty lines that an editor added
		}
		fields := strings.Fields(line)
		if len(fields) != fieldsWanted {
			return s.errorf("want %q, got %s", shape, excerpt(line))
		}
		if err := entry(s, fields); err != nil {
			return err
		}
		if n++; n > want {
			return s.errorf("more entries than the %d that line 2 says", want)
		}
	}
	if n != want {
		return s.errorf("the file ends after %d of the %d entries that line 2 says", n, want)
	}
	return nil
}

// number parses a field that is a non-negative integer of at most bits bits.
func (s *lines) number(name, field string, bits int) (int64, error) {
	n, err := strconv.ParseInt(field, 10, bits)
	if err != nil || n < 0 {
		return 0, s.errorf("%s is %s, want a number from 0 of at most %d bits", name, excerpt(field), bits)
	}
	return n, nil
}

// appendHead appends the two header lines of a file with n entries.
func appendHead(dst []byte, n int) []byte {
	dst = strconv.AppendInt(dst, version, 10)
	dst = append(dst, '\n')
	dst = strconv.AppendInt(dst, int64(n), 10)
	return append(dst, '\n')
}
