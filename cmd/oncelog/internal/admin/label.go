package admin

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// labelValue returns a name as it stands between the quotes of a label. Prometheus refuses the
// whole page if one value is not UTF-8, and has escapes only for backslash, quote and line feed.
//
// Each byte that is not UTF-8, or belongs to another control character than a tab, is written as
// U+FFFD and two hex digits. So are the bytes of U+FFFD itself, so that different names never have
// the same value.
func labelValue(name string) string {
	var value strings.Builder
	for name != "" {
		r, size := utf8.DecodeRuneInString(name)
		switch {
		case r == '\\' || r == '"':
			value.WriteString(`\` + name[:size])
		case r == '\n':
			value.WriteString(`\n`)
		case r == utf8.RuneError || unicode.IsControl(r) && r != '\t':
			for i := range size {
				fmt.Fprintf(&value, "%c%02x", utf8.RuneError, name[i])
			}
		default:
			value.WriteString(name[:size])
		}
		name = name[size:]
	}
	return value.String()
}
