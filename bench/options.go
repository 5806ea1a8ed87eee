package bench

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
)

// The name of a result is the kind of work, followed by its options, as in "append/durability=os/direct".
// Reports of all releases have such names, so this file reads the options from them. A comparison uses
// them to pair the results of two runs, and a page to find the axis of a series.

// option is a setting of a result, with the name of its flag.
type option struct{ name, value string }

// options are in the order in which a result's name has them.
type options []option

// switches are the options that appear in a name without a value.
var switches = []string{"direct", "timed", "offsets"}

// flagNames has the options whose flag is spelled differently from the name of a result.
var flagNames = map[string]string{"flush": "flush-every", "codec": "compression"}

// splitName returns the kind of work and the options in the name of a result.
func splitName(name string) (work string, found options) {
	if strings.Contains(name, " ") { // The name is a description in words.
		return name, nil
	}
	parts := strings.Split(name, "/")
	work = parts[0]
	for _, part := range parts[1:] {
		key, value, hasValue := strings.Cut(part, "=")
		switch {
		case hasValue:
			found = append(found, option{cmp.Or(flagNames[key], key), value})
		case slices.Contains(switches, part):
			found = append(found, option{part, "on"})
		default:
			work += "/" + part
		}
	}
	return work, found
}

// get returns the value of an option, or the word for its absence.
func (o options) get(name string) string {
	i := slices.IndexFunc(o, func(one option) bool { return one.name == name })
	switch {
	case i >= 0:
		return o[i].value
	case slices.Contains(switches, name):
		return "off"
	case name == "compression":
		return "none"
	}
	return "default"
}

// optionNames returns the names that occur in any of the lists, in the order of their first occurrence.
func optionNames(lists ...options) (names []string) {
	for _, one := range slices.Concat(lists...) {
		if !slices.Contains(names, one.name) {
			names = append(names, one.name)
		}
	}
	return names
}

// valuesOfOption returns the different values that an option has in the lists.
func valuesOfOption(name string, lists []options) (values []string) {
	for _, list := range lists {
		if value := list.get(name); !slices.Contains(values, value) {
			values = append(values, value)
		}
	}
	return values
}

// optionsByWork returns the options of all results, for each kind of work.
func optionsByWork(results []Result) map[string][]options {
	all := map[string][]options{}
	for i := range results {
		work, found := splitName(results[i].Name)
		all[work] = append(all[work], found)
	}
	return all
}

// pairing gives equal keys to the results of two runs that are to be compared. It has the names of the
// options that the keys leave out, for each kind of work. Such an option has one value throughout one
// run and another throughout the other. An option that varies within a run, as in a series or a suite,
// must be equal, so that 16 writers are not compared with 64 by accident. The keys also leave out "timed",
// which other options switch on.
type pairing map[string][]string

func newPairing(a, b *Report) pairing {
	p := pairing{}
	others := optionsByWork(b.Results)
	for work, inA := range optionsByWork(a.Results) {
		inB := others[work]
		for _, name := range optionNames(slices.Concat(inA, inB)...) {
			if len(valuesOfOption(name, inA)) == 1 && len(valuesOfOption(name, inB)) == 1 {
				p[work] = append(p[work], name)
			}
		}
	}
	return p
}

func (p pairing) key(r *Result) string {
	work, found := splitName(r.Name)
	key := work
	for _, o := range found {
		if o.name != "timed" && !slices.Contains(p[work], o.name) {
			key += "/" + o.name + "=" + o.value
		}
	}
	return key + " " + r.Side
}

// partnersOf returns for each result of a the index of the result of b to compare it with, or -1. Results
// with equal names are paired first, because a suite measures some work both timed and not timed.
func partnersOf(a, b *Report) []int {
	partners := slices.Repeat([]int{-1}, len(a.Results))
	for _, key := range []func(*Result) string{(*Result).key, newPairing(a, b).key} {
		free := map[string][]int{}
		for i := range b.Results {
			if k := key(&b.Results[i]); !slices.Contains(partners, i) {
				free[k] = append(free[k], i)
			}
		}
		for i := range a.Results {
			if k := key(&a.Results[i]); partners[i] < 0 && len(free[k]) > 0 {
				partners[i], free[k] = free[k][0], free[k][1:]
			}
		}
	}
	return partners
}

// OptionChange is an option, or a property of the machine, that has different values in two runs.
type OptionChange struct {
	Name string `json:"name"` // of its flag, such as writers
	A    string `json:"a"`
	B    string `json:"b"`
}

// String returns the change in words.
func (o OptionChange) String() string { return o.Name + ": " + o.A + " in A, " + o.B + " in B" }

// optionChanges returns the options in which two results differ.
func optionChanges(a, b *Result) (changes []OptionChange) {
	inA, inB := a.options(), b.options()
	for _, name := range optionNames(inA, inB) {
		change := OptionChange{Name: name, A: inA.get(name), B: inB.get(name)}
		followsOthers := name == "timed" && (a.Config.alwaysTimed() || b.Config.alwaysTimed())
		notRecorded := name == "bytes" && min(a.Config.Bytes, b.Config.Bytes) == 0
		if change.A != change.B && !followsOthers && !notRecorded {
			changes = append(changes, change)
		}
	}
	return changes
}

// options returns the options in the name of a result, and those that only its Config has.
func (r *Result) options() options {
	_, found := splitName(r.Name)
	c := &r.Config
	add := func(when bool, name, value string) {
		if when {
			found = append(found, option{name, value})
		}
	}
	add(c.RecordsPerBatch > 0, "batch", strconv.Itoa(c.RecordsPerBatch))
	add(c.Direct, "direct", "on")
	add(c.SegmentBytes > 0, "segment", SizeText(c.SegmentBytes))
	add(c.Bytes > 0, "bytes", SizeText(c.Bytes))
	add(true, "length", c.Length.String())
	add(true, "warmup", c.Warmup.String())
	return found
}

// summarizeOptions returns each option that differs in any of the differences once, with all its values.
func summarizeOptions(differences []Difference) (summary []OptionChange) {
	var inA, inB []options
	for i := range differences {
		for _, o := range differences[i].Options {
			inA = append(inA, options{{o.Name, o.A}})
			inB = append(inB, options{{o.Name, o.B}})
		}
	}
	for _, name := range optionNames(inA...) {
		joined := func(lists []options) string {
			lists = slices.DeleteFunc(slices.Clone(lists), func(o options) bool { return o[0].name != name })
			return strings.Join(valuesOfOption(name, lists), " or ")
		}
		summary = append(summary, OptionChange{Name: name, A: joined(inA), B: joined(inB)})
	}
	return summary
}
