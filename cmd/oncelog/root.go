package main

import (
	"fmt"
	"runtime"
	"runtime/debug"

	"github.com/spf13/cobra"
)

func newRootCommand() *cobra.Command {
	root := &cobra.Command{
		Use:           "oncelog",
		Short:         "Look into Kafka log directories",
		Long:          rootHelp,
		Example:       rootExamples,
		Version:       version(),
		SilenceUsage:  true,
		SilenceErrors: true,
		Args:          unknownCommand,
		RunE:          func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	root.SetVersionTemplate("oncelog {{.Version}}\n")
	root.CompletionOptions.HiddenDefaultCmd = true
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		return usageError(cmd, err)
	})
	wrapFlags(root)
	root.AddCommand(newTopicsCommand(), newDumpCommand(), newRecoverCommand(), newBackupCommand(), newRepairCommand(), newConsumeCommand(), newVerifyCommand(), newTxnCommand(), newGroupCommand(), newBenchCommand(), newServeCommand(), newProduceCommand(), newTopicCommand(), newVersionCommand())
	return root
}

// unknownCommand is an argument check that refuses unknown subcommands.
func unknownCommand(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	guess := ""
	cmd.SuggestionsMinimumDistance = 2 // maximum number of different letters
	if like := cmd.SuggestionsFor(args[0]); len(like) > 0 {
		guess = fmt.Sprintf("; did you mean '%s %s'?", cmd.CommandPath(), like[0])
	}
	return usageError(cmd, fmt.Errorf("unknown command %q%s", args[0], guess))
}

func newVersionCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "version",
		Short:   "Print the version",
		Example: "  oncelog version",
		Args:    usage(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			_, err := fmt.Fprintf(cmd.OutOrStdout(), "oncelog %s\n", version())
			return err
		},
	}
}

// version returns the version of the module, the commit if it is known, and the platform of the
// build.
func version() string {
	text, commit := "(devel)", ""
	if info, ok := debug.ReadBuildInfo(); ok {
		if info.Main.Version != "" {
			text = info.Main.Version
		}
		for _, s := range info.Settings {
			if s.Key == "vcs.revision" {
				commit = " " + s.Value
			}
		}
	}
	return fmt.Sprintf("%s%s %s %s/%s", text, commit, runtime.Version(), runtime.GOOS, runtime.GOARCH)
}
