package main

import (
	"bytes"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
)

// badWords must not be in the help, because new users do not know what they mean here.
var badWords = regexp.MustCompile(`(?i)\b(whoever|somebody|nobody|tells?|told|doors?|latched|carried out|latest word|` +
	`at level (os|fsync)|in turn|beside|mend(ed)?|devices?|access rules?)($|[^\w-])`)

// plainSize matches a flag for a size that is a plain number.
var plainSize = regexp.MustCompile(`--\S*(bytes|size|memory)\S* u?int`)

// TestHelp_Complete checks that the help of every command has examples and exit codes, and fits
// a terminal of 80 columns.
func TestHelp_Complete(t *testing.T) {
	commands := 0
	var check func(cmd *cobra.Command)
	check = func(cmd *cobra.Command) {
		for _, sub := range cmd.Commands() {
			check(sub)
		}
		if cmd.Hidden || cmd.Name() == "help" {
			return
		}
		commands++
		if !strings.Contains(cmd.Example, cmd.CommandPath()) {
			t.Errorf("%s: no example", cmd.CommandPath())
		}
		if line := plainSize.FindString(cmd.Flags().FlagUsages()); line != "" {
			t.Errorf("%s: a size takes no unit: %s", cmd.CommandPath(), line)
		}
		var help bytes.Buffer
		cmd.SetOut(&help)
		if err := cmd.Help(); err != nil {
			t.Fatal(err)
		}
		if cmd.Name() != "version" && !strings.Contains(help.String(), "\nExit status: 0 ") {
			t.Errorf("%s: no exit codes", cmd.CommandPath())
		}
		for line := range strings.Lines(help.String()) {
			line = strings.TrimSuffix(line, "\n")
			if ui.WidthOf(line) > ui.HelpColumns {
				t.Errorf("%s: wider than %d columns: %s", cmd.CommandPath(), ui.HelpColumns, line)
			}
			if word := badWords.FindString(line); word != "" {
				t.Errorf("%s: %q in %s", cmd.CommandPath(), word, line)
			}
		}
	}
	check(newRootCommand())
	if commands < 20 {
		t.Errorf("%d commands checked", commands)
	}
}
