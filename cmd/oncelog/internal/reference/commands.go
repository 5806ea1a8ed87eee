package reference

import (
	"regexp"
	"strings"

	"github.com/spf13/cobra"
)

// directoryArgument matches the usage line of a command that takes a log directory.
var directoryArgument = regexp.MustCompile(`\bDIR\b`)

// Commands returns the page on what the commands below root have in common. Their help is not copied into it.
func Commands(root *cobra.Command) string {
	p := newPage("Commands", "the commands of cmd/oncelog")
	p.text("This page has what the commands of `oncelog` have in common. `oncelog --help` lists them. " +
		"The help of each command, such as `oncelog serve --help`, has its subcommands, its flags and examples. " +
		"Most commands print JSON with `-o json`; `serve`, `version` and `completion` do not.")

	p.text("## Exit status")
	p.text("Unless its help states otherwise, a command exits with 0 for success, 1 if it has found damage, and 2 for any other error or wrong usage.")

	p.text("## Directories")
	// TestCommands_AllListed in internal/test/kernel reads this sentence.
	p.text("These commands take a log directory: " + strings.Join(directoryCommands(root), ", ") + ".")
	p.text("A command changes a directory only if its help says so, or if it is `serve` or `cluster detach`, and it then needs the directory for itself. " +
		"The other commands can read a directory while a single broker or a program is using it. " +
		"They refuse the directory of a cluster node that is running or has crashed. Stop the node cleanly first, or use a command that has `--server`. " +
		"The exception is `backup`, which also copies a node that has crashed. `dump` takes a log directory too, or any file in it.")
	return p.String()
}

// directoryCommands returns the names of all commands below parent that take a log directory, as inline code.
func directoryCommands(parent *cobra.Command) (names []string) {
	for _, cmd := range subcommandsOf(parent) {
		if directoryArgument.MatchString(cmd.Use) {
			name := strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()+" ")
			names = append(names, code(name))
		}
		names = append(names, directoryCommands(cmd)...)
	}
	return names
}

// subcommandsOf returns the subcommands that the help of cmd shows.
func subcommandsOf(cmd *cobra.Command) (shown []*cobra.Command) {
	for _, sub := range cmd.Commands() {
		if sub.IsAvailableCommand() {
			shown = append(shown, sub)
		}
	}
	return shown
}
