package settings

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/basics/text"
	"github.com/oncelog/oncelog/internal/basics/textfile"
)

// Properties has the properties of one run. The name of a property is Kafka's, or begins with
// "oncelog." if Kafka has none. Flags override variables, and variables override the file.
type Properties struct {
	values      map[string]Value
	used        map[string]bool
	emptied     map[string]string // origins of values that an empty variable has replaced
	environment map[string]string
	problems    []string
	warnings    []string
}

// Read reads a file, unless its name is "". Placeholders and SetVariables use the environment.
func Read(file string, environment []string) (*Properties, error) {
	p := &Properties{values: map[string]Value{}, used: map[string]bool{}, emptied: map[string]string{}, environment: map[string]string{}}
	if file != "" {
		list, err := readProperties(file)
		if err != nil {
			return nil, err
		}
		for _, line := range list {
			p.Set(line.Key, line.Value, FromFile, fmt.Sprintf("%s:%d", file, line.Line))
		}
	}
	for _, variable := range environment {
		name, value, _ := strings.Cut(variable, "=")
		p.environment[name] = value
	}
	return p, nil
}

func readProperties(file string) ([]text.Property, error) {
	content, err := ReadFile(file)
	if err != nil {
		return nil, err
	}
	list, err := textfile.Properties(content)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return list, nil
}

// fileBytesMax limits the files of a configuration.
const fileBytesMax = 16 << 20

// ReadFile reads a file of a configuration. It may be a pipe.
func ReadFile(name string) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, ui.WithAccessAdvice(err) // The problems of a configuration keep only the text.
	}
	defer f.Close()
	content, err := io.ReadAll(io.LimitReader(f, fileBytesMax+1))
	if err == nil && len(content) > fileBytesMax {
		return nil, fmt.Errorf("%s has more than %d MiB: it is no part of a configuration", name, fileBytesMax>>20)
	}
	return content, err
}

// Set gives a property its value. The origin is a file and line, a variable or a flag. It warns if
// the value replaces another one from the same kind of source.
func (p *Properties) Set(name, value string, source Source, origin string) {
	if before := p.values[name]; before.Source == source && before.Text != trim(value) {
		before.Warn("has no effect: %s sets it again", origin)
	}
	p.values[name] = Value{Name: name, Text: trim(value), Source: source, Origin: origin, of: p}
}

// trim removes what Java's String.trim removes.
func trim(s string) string { return strings.TrimFunc(s, func(r rune) bool { return r <= ' ' }) }

// Get returns a property, with its placeholders replaced, and marks it as used.
func (p *Properties) Get(name string) Value {
	v := p.literal(name)
	if origin := p.emptied[name]; origin != "" && v.Source == FromVariable {
		v.Refuse("is empty, and would remove the value of %s: remove one of them", origin)
	}
	if v.Source == FromFile || v.Source == FromVariable {
		v = p.resolve(v)
	}
	return v
}

// literal is Get without placeholders.
func (p *Properties) literal(name string) Value {
	p.used[name] = true
	if v, found := p.values[name]; found {
		return v
	}
	return Value{Name: name, of: p}
}

// Names returns the names of all properties that are given, sorted.
func (p *Properties) Names() []string { return slices.Sorted(maps.Keys(p.values)) }

// Unused returns the properties that Get has not returned, sorted by name.
func (p *Properties) Unused() (list []Value) {
	for _, name := range p.Names() {
		if !p.used[name] {
			list = append(list, p.values[name])
		}
	}
	return list
}

// Refuse records a problem.
func (p *Properties) Refuse(format string, args ...any) {
	if problem := fmt.Sprintf(format, args...); !slices.Contains(p.problems, problem) {
		p.problems = append(p.problems, problem)
	}
}

// Warn records something that works, but may not be meant.
func (p *Properties) Warn(format string, args ...any) {
	if warning := fmt.Sprintf(format, args...); !slices.Contains(p.warnings, warning) {
		p.warnings = append(p.warnings, warning)
	}
}

// Warnings returns what Warn has recorded.
func (p *Properties) Warnings() []string { return p.warnings }

// Err returns all problems, each on a line, or nil.
func (p *Properties) Err() error {
	switch len(p.problems) {
	case 0:
		return nil
	case 1:
		return errors.New(p.problems[0])
	}
	return fmt.Errorf("the configuration has %d problems:\n  %s", len(p.problems), strings.Join(p.problems, "\n  "))
}
