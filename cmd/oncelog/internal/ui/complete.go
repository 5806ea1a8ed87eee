package ui

import "github.com/spf13/cobra"

// CompleteFlag sets the shell completion of a flag that the command has.
func CompleteFlag(cmd *cobra.Command, flag string, complete cobra.CompletionFunc) {
	if err := cmd.RegisterFlagCompletionFunc(flag, complete); err != nil {
		panic(err) // a mistake in the list of commands, which every run builds
	}
}

// CompleteChoices lets a shell offer these values for a flag.
func CompleteChoices(cmd *cobra.Command, flag string, choices ...string) {
	CompleteFlag(cmd, flag, cobra.FixedCompletions(choices, cobra.ShellCompDirectiveNoFileComp))
}
