package replay

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// lineMax is the width at which Format breaks a value into lines.
const lineMax = 130

// memberOrder lists the members of recordings and steps in the order in which they are written.
// Other members follow in the order of their names.
var memberOrder = []string{"shows", "profile", "strict", "topics", "steps", "on", "as", "mechanism", "send", "receive", "version", "async",
	"more", "retry", "until", "mine", "only", "ignore", "names", "request", "expect"}

// Format returns the file of a recording.
func Format(recording Object) []byte { return []byte(format(recording, "") + "\n") }

// compact returns a value as JSON without spaces, with members in the order of their names.
func compact(v any) string {
	var b strings.Builder
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	if err := e.Encode(v); err != nil {
		return fmt.Sprint(v)
	}
	return strings.TrimSpace(b.String())
}

// format returns a value as JSON. It fills each line with as many members or elements as fit.
func format(v any, indent string) string {
	var parts []string
	var left, right string
	switch v := v.(type) {
	case Object:
		left, right = "{", "}"
		for _, name := range slices.SortedFunc(maps.Keys(v), compareMembers) {
			parts = append(parts, compact(name)+": "+format(v[name], indent+" "))
		}
	case []any:
		left, right = "[", "]"
		for _, e := range v {
			parts = append(parts, format(e, indent+" "))
		}
	default:
		return compact(v)
	}
	if line := strings.Join(parts, ", "); len(indent)+len(line) <= lineMax && !strings.Contains(line, "\n") {
		return left + line + right
	}
	var b strings.Builder
	b.WriteString(left)
	width := len(indent)
	for i, part := range parts {
		fits := left == "{" && (i == 0 || width+len(part) <= lineMax)
		if i > 0 {
			b.WriteString(",")
		}
		if !fits {
			b.WriteString("\n" + indent)
			width = len(indent)
		}
		if i > 0 || !fits {
			b.WriteString(" ")
		}
		b.WriteString(part)
		width += len(part) + len(", ")
	}
	return b.String() + right
}

func compareMembers(a, b string) int {
	rank := func(name string) uint { return uint(slices.Index(memberOrder, name)) } // -1 becomes the largest
	return cmp.Or(cmp.Compare(rank(a), rank(b)), strings.Compare(a, b))
}
