package main

import (
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/test/sample"
)

// eachCommand calls visit for a command and all below it, with the words that select each.
func eachCommand(cmd *cobra.Command, visit func(cmd *cobra.Command, words []string)) {
	visit(cmd, strings.Fields(cmd.CommandPath())[1:])
	for _, sub := range cmd.Commands() {
		eachCommand(sub, visit)
	}
}

// parsed returns the value that a flag has after it was given these values, or the error of the command
// line. The command itself does not run.
func parsed(t *testing.T, root *cobra.Command, words []string, flag string, values ...string) (value, problem string) {
	cmd, _, err := root.Find(words)
	if err != nil {
		t.Fatal(err)
	}
	cmd.PreRunE = nil
	cmd.Args, cmd.RunE = cobra.ArbitraryArgs, func(cmd *cobra.Command, _ []string) error {
		value = cmd.Flag(flag).Value.String()
		return nil
	}
	line := slices.Clone(words)
	for _, v := range values {
		line = append(line, "--"+flag+"="+v)
	}
	var stderr strings.Builder
	ui.Execute(root, line, io.Discard, &stderr)
	return value, stderr.String()
}

// flagValues has two values for each type of flag that is no number.
var flagValues = map[string][2]string{
	"string": {"first", "second"}, "stringArray": {"first", "second"}, "stringSlice": {"first", "second"}, "bool": {"true", "false"},
	"duration": {"11s", "22s"}, "time": {"@11", "@22"}, "states": {"Ongoing", "Empty"},
}

// TestFlags_EveryFlag: a repeated flag keeps every value or is refused by name, and numbers are decimal.
func TestFlags_EveryFlag(t *testing.T) {
	sample.Slow(t)
	t.Parallel()
	flags := 0
	refusing := newRootCommand() // A refused value changes nothing, so one tree of commands serves them all.
	eachCommand(newRootCommand(), func(cmd *cobra.Command, words []string) {
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			flags++
			name := cmd.CommandPath() + " --" + f.Name
			values, isText := flagValues[f.Value.Type()]
			if !isText {
				values = [2]string{"11", "22"}
				if got, problem := parsed(t, newRootCommand(), words, f.Name, "010"); strings.Trim(got, "[]") != "10" {
					t.Errorf("%s 010 is %q: %s", name, got, problem)
				}
				for _, other := range []string{"0x10", "0x1p4", "0b11", "0o17", "1_0", "NaN", "Inf"} {
					if got, problem := parsed(t, refusing, words, f.Name, other); problem == "" {
						t.Errorf("%s %s is accepted as %s", name, other, got)
					}
				}
			}
			got, problem := parsed(t, newRootCommand(), words, f.Name, values[0], values[1])
			kept := strings.Contains(got, values[0]) && strings.Contains(got, values[1])
			refused := strings.Contains(problem, "--"+f.Name) && strings.Contains(problem, "takes one value")
			promised := strings.Contains(f.Usage, "be repeated") || strings.Contains(f.Usage, "flag again")
			if !kept && (!refused || promised) {
				t.Errorf("%s, given twice, is %q: %s", name, got, problem)
			}
			if _, problem := parsed(t, newRootCommand(), words, f.Name, values[0], values[0]); problem != "" {
				t.Errorf("%s with the same value twice: %s", name, problem)
			}
		})
	})
	if flags < 200 {
		t.Errorf("only %d flags were checked", flags)
	}
}

// TestFlags_UnknownSubcommand: a misspelled subcommand is named wherever the flags are.
func TestFlags_UnknownSubcommand(t *testing.T) {
	eachCommand(newRootCommand(), func(cmd *cobra.Command, words []string) {
		if !cmd.HasSubCommands() {
			return
		}
		for _, rest := range []string{"lsit", "lsit --server a:1", "--server a:1 lsit", "--server=a:1 lsit -o json"} {
			var stderr strings.Builder
			if code := run(slices.Concat(words, strings.Fields(rest)), io.Discard, &stderr); code != ui.ExitFailed || !strings.Contains(stderr.String(), `unknown command "lsit"`) {
				t.Errorf("%s %s: exit status %d: %s", cmd.CommandPath(), rest, code, &stderr)
			}
		}
	})
}

// TestFlags_SameHelp: the rules for flags do not change the help.
func TestFlags_SameHelp(t *testing.T) {
	flat := func(b *strings.Builder) string { // pflag itself prints the empty default of some lists
		return strings.ReplaceAll(strings.Join(strings.Fields(b.String()), " "), " (default [])", "")
	}
	eachCommand(newRootCommand(), func(cmd *cobra.Command, words []string) {
		var guarded, plain strings.Builder
		line := append(words, "--help")
		run(line, &guarded, io.Discard)
		root := newRootCommand()
		root.SetArgs(line)
		root.SetOut(&plain)
		noError(t, root.Execute())
		if flat(&guarded) != flat(&plain) {
			t.Errorf("%s has the help\n%s\nwant\n%s", cmd.CommandPath(), &guarded, &plain)
		}
	})
}
