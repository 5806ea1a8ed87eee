package reference

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
)

// Commands returns the page with the help of a command and of all commands below it.
func Commands(root *cobra.Command) (string, error) {
	p := newPage("Commands", "the help texts of cmd/oncelog")
	p.text("This page shows the `--help` text of every command. " +
		"Most commands print JSON with `-o json`; `serve`, `version` and `completion` do not. " +
		"The exit status is normally 0 for success, 1 for damage and 2 for any other error. Each command states its own exit statuses.")
	p.text("Commands that take a directory can read it while a single broker or a program is using it. " +
		"They refuse the directory of a cluster node that is running or has crashed, so use `--server` there. " +
		"A command changes a directory only if its summary says so, or if it is `serve` or `cluster detach`, and it then needs the directory for itself.")
	all := commandsBelow(root)
	var rows [][]string
	for _, cmd := range all[1:] {
		rows = append(rows, []string{fmt.Sprintf("[`%s`](#%s)", cmd.CommandPath(), strings.ReplaceAll(cmd.CommandPath(), " ", "-")), cmd.Short})
	}
	p.table([]string{"Command", "Summary"}, rows, 2)
	for _, cmd := range all {
		var help strings.Builder
		cmd.SetOut(&help)
		if err := cmd.Help(); err != nil {
			return "", err
		}
		p.text("## " + cmd.CommandPath())
		p.text("```text\n" + strings.TrimSpace(help.String()) + "\n```")
	}
	return p.String(), nil
}

// commandsBelow returns cmd and its visible subcommands, each before its own subcommands.
func commandsBelow(cmd *cobra.Command) []*cobra.Command {
	all := []*cobra.Command{cmd}
	for _, sub := range cmd.Commands() {
		if sub.IsAvailableCommand() {
			all = append(all, commandsBelow(sub)...)
		}
	}
	return all
}
