package admin

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// labelValue returns a name as the value of a label. Prometheus refuses the whole page if one value
// is not UTF-8.
//
// Each byte that is not UTF-8, or belongs to another control character than a tab or a line feed,
// is written as U+FFFD and two hex digits. So are the bytes of U+FFFD itself, so that different
// names never have the same value.
func labelValue(name string) string {
	var value strings.Builder
	for name != "" {
		r, size := utf8.DecodeRuneInString(name)
		if r == utf8.RuneError || unicode.IsControl(r) && r != '\t' && r != '\n' {
			for i := range size {
				fmt.Fprintf(&value, "%c%02x", utf8.RuneError, name[i])
			}
		} else {
			value.WriteString(name[:size])
		}
		name = name[size:]
	}
	return value.String()
}
