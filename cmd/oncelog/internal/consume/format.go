package consume

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/partition/topic"
)

// recordFormat is a parsed --format: functions that each append a part of the output.
type recordFormat []formatPart

type formatPart func(dst []byte, tp topic.Partition, r *batch.Record) []byte

// formatTokens are the tokens after a percent sign, the same as in kcat; %v is the same as %s.
var formatTokens = map[byte]formatPart{
	'k': func(dst []byte, _ topic.Partition, r *batch.Record) []byte { return append(dst, r.Key...) },
	'v': func(dst []byte, _ topic.Partition, r *batch.Record) []byte { return append(dst, r.Value...) },
	's': func(dst []byte, _ topic.Partition, r *batch.Record) []byte { return append(dst, r.Value...) },
	'K': func(dst []byte, _ topic.Partition, r *batch.Record) []byte { return appendLength(dst, r.Key) },
	'S': func(dst []byte, _ topic.Partition, r *batch.Record) []byte { return appendLength(dst, r.Value) },
	'h': func(dst []byte, _ topic.Partition, r *batch.Record) []byte { return appendHeaders(dst, r) },
	't': func(dst []byte, tp topic.Partition, _ *batch.Record) []byte { return append(dst, tp.Topic...) },
	'p': func(dst []byte, tp topic.Partition, _ *batch.Record) []byte {
		return strconv.AppendInt(dst, int64(tp.Index), 10)
	},
	'o': func(dst []byte, _ topic.Partition, r *batch.Record) []byte {
		return strconv.AppendInt(dst, r.Offset, 10)
	},
	'T': func(dst []byte, _ topic.Partition, r *batch.Record) []byte {
		return strconv.AppendInt(dst, r.Timestamp, 10)
	},
	'%': func(dst []byte, _ topic.Partition, _ *batch.Record) []byte { return append(dst, '%') },
}

// appendLength appends the length of a key or value, -1 for null.
func appendLength(dst, v []byte) []byte {
	if v == nil {
		return append(dst, "-1"...)
	}
	return strconv.AppendInt(dst, int64(len(v)), 10)
}

// appendHeaders appends the headers as name=value, with commas between them.
func appendHeaders(dst []byte, r *batch.Record) []byte {
	first := true
	for key, value := range r.Headers.All() {
		if !first {
			dst = append(dst, ',')
		}
		first = false
		dst = append(append(dst, key...), '=')
		if value == nil {
			dst = append(dst, "NULL"...)
		}
		dst = append(dst, value...)
	}
	return dst
}

// inert returns a token whose text a terminal shows and does not obey.
func inert(token formatPart) formatPart {
	return func(dst []byte, tp topic.Partition, r *batch.Record) []byte {
		return ui.AppendInert(dst, token(nil, tp, r))
	}
}

// parseFormat parses a --format. Programs get the bytes of records as they are, except that pretty
// indents JSON values.
func parseFormat(text string, terminal, pretty bool) (f recordFormat, err error) {
	literal := []byte{}
	flush := func() {
		if len(literal) > 0 {
			constant := literal
			f = append(f, func(dst []byte, _ topic.Partition, _ *batch.Record) []byte { return append(dst, constant...) })
			literal = nil
		}
	}
	for rest := text; rest != ""; {
		c := rest[0]
		rest = rest[1:]
		switch c {
		case '%':
			if rest == "" || formatTokens[rest[0]] == nil {
				return nil, fmt.Errorf("--format %q: %q is unknown: want %%k, %%v, %%s, %%K, %%S, %%h, %%t, %%p, %%o, %%T or %%%%", text, "%"+firstRune(rest))
			}
			flush()
			token := formatTokens[rest[0]]
			if pretty && (rest[0] == 'v' || rest[0] == 's') {
				token = appendPretty
			}
			if terminal {
				token = inert(token)
			}
			f = append(f, token)
			rest = rest[1:]
		case '\\':
			var b byte
			if b, rest, err = unescape(rest); err != nil {
				return nil, fmt.Errorf("--format %q: %w", text, err)
			}
			literal = append(literal, b)
		default:
			literal = append(literal, c)
		}
	}
	flush()
	if len(f) == 0 {
		return nil, errors.New("--format is empty: want one such as '%k %v\\n'")
	}
	return f, nil
}

// firstRune returns the first character of a text.
func firstRune(text string) string {
	for _, r := range text {
		return string(r)
	}
	return ""
}

// unescape parses what follows a backslash.
func unescape(text string) (b byte, rest string, err error) {
	if text != "" {
		if i := strings.IndexByte(`nrt\`, text[0]); i >= 0 {
			return "\n\r\t\\"[i], text[1:], nil
		}
		if text[0] == 'x' && len(text) >= 3 {
			if v, err := strconv.ParseUint(text[1:3], 16, 8); err == nil {
				return byte(v), text[3:], nil
			}
		}
	}
	return 0, "", fmt.Errorf("%q is unknown: want \\n, \\r, \\t, \\\\ or \\x and two hex digits", `\`+firstRune(text))
}
