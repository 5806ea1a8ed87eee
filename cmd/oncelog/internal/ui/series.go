package ui

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/pflag"
)

// Series lets flags take several values, as in --writers 1,4,16. The command then does its work once for
// each combination. A flag keeps its own variable, which Each sets for one combination after another.
// The zero value has no such flags.
type Series struct{ flags []*seriesFlag }

// seriesPointsMax is the largest number of combinations.
const seriesPointsMax = 100

// Allow lets each of these flags take a series. It ignores the names that the set does not have.
func (s *Series) Allow(flags *pflag.FlagSet, names ...string) {
	for _, name := range names {
		f := flags.Lookup(name)
		if f == nil {
			continue
		}
		value := &seriesFlag{name: name, single: f.Value}
		f.Value = value
		JoinRepeated(flags, name)
		s.flags = append(s.flags, value)
	}
}

// Names returns the flags that the command can take a series for.
func (s *Series) Names() (names []string) {
	for _, f := range s.flags {
		names = append(names, f.name)
	}
	return names
}

// Choice is the value that a flag has in one combination.
type Choice struct{ Flag, Value string }

// Each sets the variables of the flags to each combination, and calls visit with the values of the flags
// that have several. Without a series, it calls visit once. It stops at the first error.
func (s *Series) Each(visit func(point []Choice) error) error {
	varied := slices.DeleteFunc(slices.Clone(s.flags), func(f *seriesFlag) bool { return len(f.values) < 2 })
	points := 1
	for _, f := range varied {
		points *= len(f.values)
		if points > seriesPointsMax {
			return fmt.Errorf("the series has more than %d combinations; give fewer values", seriesPointsMax)
		}
	}
	for n := range points {
		point, rest := make([]Choice, len(varied)), n
		for i, f := range slices.Backward(varied) {
			point[i] = Choice{Flag: f.name, Value: f.values[rest%len(f.values)]}
			rest /= len(f.values)
			if err := f.single.Set(point[i].Value); err != nil {
				return err
			}
		}
		if err := visit(point); err != nil {
			return err
		}
	}
	return nil
}

// seriesFlag is a flag whose text is a list with commas. Each item is a value for single.
type seriesFlag struct {
	name   string
	single pflag.Value
	values []string
}

// Type returns a word for the help. It is no type of pflag, so guardFlags leaves the numbers to Set.
func (f *seriesFlag) Type() string {
	if f.single.Type() == "float64" {
		return "numbers"
	}
	if f.single.Type() == "string" {
		return "string"
	}
	return f.single.Type() + "s"
}

func (f *seriesFlag) String() string {
	if len(f.values) < 2 {
		return f.single.String()
	}
	return strings.Join(f.values, ",")
}

func (f *seriesFlag) Set(text string) error {
	var values, parsed []string
	isSeries := strings.Contains(text, ",")
	for item := range strings.SplitSeq(text, ",") {
		item, err := inDecimal(f.single.Type(), strings.TrimSpace(item))
		if err != nil {
			return err
		}
		if err := f.single.Set(item); err != nil {
			return err
		}
		// A zero selects the default. In a list, it is more likely the thousands of a number.
		value := f.single.String()
		if isSeries && (value == "" || value == "0") {
			return errors.New("commas separate the values of a series, and none can be empty or 0")
		}
		if slices.Contains(parsed, value) {
			return fmt.Errorf("the series has %s twice", item)
		}
		values, parsed = append(values, item), append(parsed, value)
	}
	f.values = values
	return nil
}
