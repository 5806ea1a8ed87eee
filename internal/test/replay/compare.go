package replay

import (
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"
)

// Difference is a difference between an answer and that of Kafka.
type Difference struct {
	Path      string // as in .Topics[0].ErrorCode; "" for the whole answer
	Want, Got any    // Kafka's value and the other one; nil if absent
}

var index = regexp.MustCompile(`\[\d+\]`)

// In reports whether the path ends with that field, or with those fields, without indexes.
func (d Difference) In(field string) bool {
	return strings.HasSuffix(index.ReplaceAllString(d.Path, ""), "."+field)
}

func (d Difference) String() string {
	return fmt.Sprintf("%s: want %.400s, got %.400s", d.Path, compact(d.Want), compact(d.Got))
}

// Parts reports whether the two brokers may be in different states after this difference: one
// did what the other refused, or they say so.
func (d Difference) Parts(api string) bool {
	refusedByOne := d.In("ErrorCode") && (d.Want == int64(0) || d.Got == int64(0))
	return d.In("State") || !Reads(api) && (refusedByOne || d.Path == "" || slices.ContainsFunc(ofMembers, d.In))
}

// ofMembers are the fields on which the next requests of a member depend.
var ofMembers = []string{"MemberEpoch", "Generation", "LeaderID"}

// Reads reports whether an API leaves the state of a broker as it is.
func Reads(api string) bool {
	return strings.Contains(api, "Describe") || strings.HasPrefix(api, "List") ||
		slices.Contains([]string{"ApiVersions", "FindCoordinator", "OffsetFetch", "OffsetForLeaderEpoch"}, api)
}

// comparison collects differences. Unless it is strict, a missing field equals an empty one.
type comparison struct {
	strict bool
	found  []Difference
}

func compare(want, got any, strict bool) []Difference {
	c := comparison{strict: strict}
	c.values("", want, got)
	return c.found
}

func (c *comparison) values(path string, want, got any) {
	switch w := want.(type) {
	case Object:
		if g, ok := got.(Object); ok {
			c.objects(path, w, g)
			return
		}
	case []any:
		if g, ok := got.([]any); ok && c.lists(path, w, g) {
			return
		}
	}
	if want != "<any>" && !reflect.DeepEqual(want, got) {
		c.found = append(c.found, Difference{path, want, got})
	}
}

// objects compares field by field. If the error codes differ, the other differences follow
// from that and are left out.
func (c *comparison) objects(path string, want, got Object) {
	before := len(c.found)
	if c.values(path+".ErrorCode", want["ErrorCode"], got["ErrorCode"]); len(c.found) > before {
		return
	}
	want, got = withoutUnstableAborts(want), withoutUnstableAborts(got)
	both := maps.Clone(want)
	maps.Copy(both, got)
	for _, name := range slices.Sorted(maps.Keys(both)) {
		x, y := want[name], got[name]
		if c.strict || !(x == nil && isEmpty(y) || y == nil && isEmpty(x)) {
			c.values(path+"."+name, x, y)
		}
	}
}

// withoutUnstableAborts returns a partition of a Fetch response without the aborted transactions that
// begin at or above its last stable offset. They cannot concern a record of the response. Kafka lists
// them if they end before the next entry of its offset index.
func withoutUnstableAborts(partition Object) Object {
	aborted, listed := partition["AbortedTransactions"].([]any)
	stable, known := partition["LastStableOffset"].(int64)
	if !listed || !known {
		return partition
	}
	aborted = slices.DeleteFunc(slices.Clone(aborted), func(e any) bool {
		transaction, _ := e.(Object)
		first, known := transaction["FirstOffset"].(int64)
		return known && first >= stable
	})
	partition = maps.Clone(partition)
	if partition["AbortedTransactions"] = aborted; len(aborted) == 0 {
		delete(partition, "AbortedTransactions")
	}
	return partition
}

// lists compares element by element, and reports whether the elements could be paired:
// configurations by their names, others by position.
func (c *comparison) lists(path string, want, got []any) bool {
	if strings.HasSuffix(path, ".Configs") {
		w, g := byName(want), byName(got)
		if len(w) == len(want) && len(g) == len(got) {
			c.objects(path, w, g)
			return true
		}
	}
	if len(want) != len(got) {
		return false
	}
	for i := range want {
		c.values(fmt.Sprintf("%s[%d]", path, i), want[i], got[i])
	}
	return true
}

func byName(list []any) Object {
	named := Object{}
	for _, e := range list {
		o, _ := e.(Object)
		named[fmt.Sprintf("[%v]", o["Name"])] = e
	}
	return named
}

func isEmpty(v any) bool {
	list, ok := v.([]any)
	return v == nil || v == "" || ok && len(list) == 0
}

// HasCode reports whether an answer has an error code for which is returns true.
func HasCode(answer any, is func(code int64) bool) bool {
	switch v := answer.(type) {
	case Object:
		for name, e := range v {
			if code, ok := e.(int64); ok && name == "ErrorCode" && is(code) || HasCode(e, is) {
				return true
			}
		}
	case []any:
		return slices.ContainsFunc(v, func(e any) bool { return HasCode(e, is) })
	}
	return false
}
