package main

import (
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
)

const completionHelpEnd = `

The script completes commands, flags and profiles. It also asks the broker for
the names of topics, groups, users and transactional ids.

Exit status: 0 done, 2 any error.`

// completionExamples has the shells, and the command that loads the script in each.
var completionExamples = [][2]string{
	{"bash", "  # in ~/.bashrc; requires the package bash-completion\n  source <(oncelog completion bash)"},
	{"zsh", "  # in ~/.zshrc, after compinit\n  source <(oncelog completion zsh)"},
	{"fish", "  oncelog completion fish > ~/.config/fish/completions/oncelog.fish"},
	{"powershell", "  # in $PROFILE\n  oncelog completion powershell | Out-String | Invoke-Expression"},
}

// newCompletionCommand replaces cobra's own command, whose help has no examples and no exit status.
func newCompletionCommand() *cobra.Command {
	parent := &cobra.Command{
		Use:   "completion",
		Short: "Print the completion script for a shell",
		Long:  "Print the completion script for a shell." + completionHelpEnd,
		Args:  ui.UnknownCommand,
		RunE:  func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	var examples []string
	for _, row := range completionExamples {
		shell, example := row[0], row[1]
		short := "Print the completion script for " + shell
		cmd := &cobra.Command{
			Use: shell, Short: short, Long: short + "." + completionHelpEnd, Example: example,
			Args: ui.Usage(cobra.NoArgs), ValidArgsFunction: cobra.NoFileCompletions,
		}
		bare := cmd.Flags().Bool("no-descriptions", false, "complete names without their descriptions")
		cmd.RunE = func(cmd *cobra.Command, _ []string) error {
			return writeCompletion(cmd.Root(), cmd.OutOrStdout(), shell, !*bare)
		}
		parent.AddCommand(cmd)
		examples = append(examples, example)
	}
	parent.Example = strings.Join(examples, "\n\n")
	return parent
}

func writeCompletion(root *cobra.Command, w io.Writer, shell string, descriptions bool) error {
	switch {
	case shell == "bash":
		return root.GenBashCompletionV2(w, descriptions)
	case shell == "fish":
		return root.GenFishCompletion(w, descriptions)
	case shell == "zsh" && descriptions:
		return root.GenZshCompletion(w)
	case shell == "zsh":
		return root.GenZshCompletionNoDesc(w)
	case descriptions:
		return root.GenPowerShellCompletionWithDesc(w)
	}
	return root.GenPowerShellCompletion(w)
}
