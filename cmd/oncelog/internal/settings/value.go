package settings

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/oncelog/oncelog/internal/basics/text"
)

// Source is the kind of place that a value comes from.
type Source int

// Sources of values.
const (
	Absent Source = iota
	FromDefault
	FromFile
	FromVariable
	FromFlag
)

// Value is the value of a property. Its methods record problems in the Properties that it is from.
type Value struct {
	Name   string
	Text   string // without surrounding spaces; "" if the property is absent
	Source Source
	Origin string // a file and line, a variable or a flag

	of       *Properties
	provided bool // a part of Text replaces a placeholder, and may be a secret
	failed   bool // a placeholder was refused: Text is empty, and further problems would mislead
}

// Getter returns properties by name: all, or those of one listener.
type Getter func(name string) Value

// plainName matches names of properties. Another key may be a piece of a secret, on a line that was
// meant to continue the one before it.
var plainName = regexp.MustCompile(`^(?i:listeners?|[a-z][a-z0-9_-]*(\.[a-z0-9_-]+)+)$`)

// Title returns what a user has written to set the property: a variable, a flag or a name.
func (v Value) Title() string {
	if v.Source == Absent || v.Source == FromFile && plainName.MatchString(v.Name) {
		return v.Name
	}
	return v.Origin
}

// String returns origin and name, for messages. It never has the value.
func (v Value) String() string {
	if v.Source == Absent {
		return v.Name
	}
	if v.Source == FromFile && v.Title() == v.Origin {
		return v.Origin + ": this line"
	}
	return v.Origin + ": " + v.Name
}

// Refuse records a problem of the value. The text follows the name of the property.
func (v Value) Refuse(format string, args ...any) {
	if !v.failed {
		v.of.Refuse("%s %s", v, text.Sprintf(format, args...))
	}
}

// Warn records a warning about the value. The text follows the name of the property.
func (v Value) Warn(format string, args ...any) {
	v.of.Warn("%s %s", v, text.Sprintf(format, args...))
}

// Want records that the value is wrong. The property must not be a secret.
func (v Value) Want(want string) { v.WantPart(v.Text, want) }

// WantPart records that a part of the value is wrong. The property must not be a secret.
func (v Value) WantPart(part, want string) {
	verb := "has"
	if part == v.Text {
		verb = "is"
	}
	if v.Showable() {
		v.Refuse("%s %q, want %s", verb, part, want)
	} else {
		v.Refuse("has a wrong value, want %s", want)
	}
}

// Showable reports whether messages may have the value of a property that is no secret itself. A
// placeholder may have brought one in, or a backslash that joined the next line.
func (v Value) Showable() bool { return !v.provided && !strings.Contains(v.Text, "=") }

// Number returns a whole number that is at least least. It reports false if the value is empty or wrong.
func (v Value) Number(least int64) (int64, bool) {
	if v.Text == "" {
		return 0, false
	}
	n, err := strconv.ParseInt(v.Text, 10, 64)
	switch {
	case err != nil:
		v.Want("a whole number")
	case n < least:
		v.Want(fmt.Sprintf("%d or more", least))
	}
	return n, err == nil && n >= least
}

// Choice returns the choice that the value is, in any letter case, or "" if it is empty or wrong.
func (v Value) Choice(choices ...string) string {
	if v.Text == "" {
		return ""
	}
	return v.ChoicePart(v.Text, choices...)
}

// ChoicePart is Choice for a part of the value.
func (v Value) ChoicePart(part string, choices ...string) string {
	for _, choice := range choices {
		if strings.EqualFold(part, choice) {
			return choice
		}
	}
	want := choices[len(choices)-1]
	if len(choices) > 1 {
		want = strings.Join(choices[:len(choices)-1], ", ") + " or " + want
	}
	v.WantPart(part, want)
	return ""
}

// List returns the parts of a list that are not empty.
func (v Value) List(separator string) (parts []string) {
	for part := range strings.SplitSeq(v.Text, separator) {
		if part = trim(part); part != "" {
			parts = append(parts, part)
		}
	}
	return parts
}
