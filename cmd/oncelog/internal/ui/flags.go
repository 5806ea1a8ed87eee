package ui

import (
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// joinsAnnotation marks a flag whose values are joined with commas.
const joinsAnnotation = "oncelog_joins"

// JoinRepeated lets users repeat a flag whose text is a list with commas. The flag gets all values.
func JoinRepeated(flags *pflag.FlagSet, name string) {
	if err := flags.SetAnnotation(name, joinsAnnotation, nil); err != nil {
		panic(err) // a mistake in the list of commands, which every run builds
	}
}

// guardFlags applies two rules to every flag of a command and of the commands below it. A repeated
// flag takes effect for every value or is refused, and numbers are decimal. Without them the last value
// would win, and 010 would be 8.
func guardFlags(cmd *cobra.Command) {
	guard := func(f *pflag.Flag) {
		switch f.Value.(type) {
		case *guardedValue, guardedBool:
			return
		}
		_, collects := f.Value.(Collector)
		_, joins := f.Annotations[joinsAnnotation]
		guarded := &guardedValue{Value: f.Value, collects: collects, joins: joins}
		f.Value = guarded
		if guarded.Type() == "bool" {
			f.Value = guardedBool{guarded}
		}
		if f.DefValue == "[]" || f.DefValue == "0s" { // the help omits these defaults only for the types that it knows
			f.DefValue = ""
		}
	}
	cmd.Flags().VisitAll(guard)
	cmd.PersistentFlags().VisitAll(guard)
	for _, sub := range cmd.Commands() {
		guardFlags(sub)
	}
}

// Collector is the value of a flag that keeps all values when it is repeated, as pflag's lists do.
type Collector interface{ GetSlice() []string }

// guardedValue is the value of a flag with the rules of guardFlags.
type guardedValue struct {
	pflag.Value
	collects, joins bool
	given           []string
}

// guardedBool is the guardedValue of a flag that needs no value. pflag's help recognizes such a flag by its method.
type guardedBool struct{ *guardedValue }

func (guardedBool) IsBoolFlag() bool { return true }

func (v *guardedValue) Set(text string) error {
	text, err := inDecimal(v.Type(), text)
	switch {
	case err != nil:
		return err
	case v.collects:
		return v.Value.Set(text)
	case slices.Contains(v.given, text):
		return nil
	case len(v.given) > 0 && !v.joins:
		return fmt.Errorf("the flag takes one value, and already has %q", v.given[0])
	}
	v.given = append(v.given, text)
	return v.Value.Set(strings.Join(v.given, ","))
}

var (
	integerType = regexp.MustCompile(`^u?int\d*(Slice)?$`)
	// wholeNumber captures the sign, and the digits without leading zeros.
	wholeNumber   = regexp.MustCompile(`^([+-]?)0*(\d+)$`)
	decimalNumber = regexp.MustCompile(`^[+-]?(\d+\.?\d*|\.\d+)([eE][+-]?\d+)?$`)
)

// inDecimal returns the value for a flag of a type in a form that pflag reads as decimal.
func inDecimal(flagType, text string) (string, error) {
	switch {
	case strings.HasPrefix(flagType, "float") && !decimalNumber.MatchString(text):
		return "", errors.New("want a decimal number")
	case !integerType.MatchString(flagType):
		return text, nil
	}
	parts := strings.Split(text, ",")
	for i, part := range parts {
		found := wholeNumber.FindStringSubmatch(strings.TrimSpace(part))
		if found == nil || i > 0 && !strings.HasSuffix(flagType, "Slice") {
			return "", errors.New("want a whole decimal number")
		}
		parts[i] = found[1] + found[2]
	}
	return strings.Join(parts, ","), nil
}

// flagError returns the function that explains a wrong flag of a command line. A misspelled
// subcommand makes its flags unknown, so the function names the subcommand first.
func flagError(root *cobra.Command, line []string) func(*cobra.Command, error) error {
	return func(cmd *cobra.Command, err error) error {
		if _, rest, failed := root.Find(line); failed == nil && cmd.HasSubCommands() {
			words := pflag.NewFlagSet("", pflag.ContinueOnError)
			words.ParseErrorsAllowlist.UnknownFlags = true
			words.SetOutput(io.Discard)
			_ = words.Parse(rest) // it fails at --help, and keeps the words before that
			if unknown := UnknownCommand(cmd, words.Args()); unknown != nil {
				return unknown
			}
		}
		return UsageError(cmd, explainUnknownFlag(cmd, err))
	}
}
