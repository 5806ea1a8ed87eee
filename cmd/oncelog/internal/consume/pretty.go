package consume

import (
	"bytes"
	"encoding/json"
	"fmt"
	"unicode/utf8"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/partition/topic"
)

// prettyDepthMax limits the nesting of values that are indented. The indentation grows with the square of
// the depth, so a small record could otherwise fill the memory.
const prettyDepthMax = 64

// appendPretty appends a value, indented if it is JSON. Only white space changes, so numbers, escapes and
// the order of keys stay as they are.
func appendPretty(dst []byte, _ topic.Partition, r *batch.Record) []byte {
	if !utf8.Valid(r.Value) || nestsTooDeep(r.Value) {
		return append(dst, r.Value...)
	}
	out := bytes.NewBuffer(dst)
	if json.Indent(out, bytes.TrimRight(r.Value, " \t\r\n"), "", "  ") != nil {
		return append(dst, r.Value...)
	}
	return out.Bytes()
}

// nestsTooDeep reports whether the brackets outside of strings nest deeper than prettyDepthMax.
func nestsTooDeep(value []byte) bool {
	depth, inString := 0, false
	for i := 0; i < len(value) && depth <= prettyDepthMax; i++ {
		switch c := value[i]; {
		case c == '"':
			inString = !inString
		case inString && c == '\\':
			i++
		case inString:
		case c == '{' || c == '[':
			depth++
		case c == '}' || c == ']':
			depth--
		}
	}
	return depth > prettyDepthMax
}

// prettyFormat returns the format of --pretty without --format: a line about the record, and then its value.
func prettyFormat(terminal bool) recordFormat {
	value := formatPart(appendPretty)
	if terminal {
		value = inert(value)
	}
	return recordFormat{func(dst []byte, tp topic.Partition, r *batch.Record) []byte {
		dst = fmt.Appendf(dst, "# %s  offset %d  %s  key %s",
			tp, r.Offset, ui.TimeText(r.Timestamp), ui.BytesText(r.Key))
		if r.Headers.Len() > 0 {
			dst = fmt.Appendf(dst, "  headers %s", headersText(r))
		}
		if r.Value == nil {
			return append(dst, "  value null\n"...)
		}
		return append(value(append(dst, '\n'), tp, r), '\n')
	}}
}
