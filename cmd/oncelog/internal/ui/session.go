package ui

import (
	"context"
	"io"

	"github.com/spf13/cobra"
)

// Session has the outputs of one run of a command.
type Session struct {
	Out      *Output // rows, to standard output
	Stderr   io.Writer
	Progress *Progress
}

// Bind adds the flag -o to a command, and sets up the session before each call of run.
func (s *Session) Bind(cmd *cobra.Command, run func(ctx context.Context, args []string) error) {
	var format string
	OutputFlag(cmd, &format)
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if s.Out, err = NewOutput(cmd.OutOrStdout(), format); err != nil {
			return UsageError(cmd, err)
		}
		s.Stderr, s.Progress = cmd.ErrOrStderr(), NewProgress(cmd.ErrOrStderr())
		return run(cmd.Context(), args)
	}
}

// OutputFlag adds the flag that chooses the format of the output.
func OutputFlag(cmd *cobra.Command, format *string) {
	cmd.Flags().StringVarP(format, "output", "o", FormatText, "text, wide (all columns on a narrow terminal) or json (one object a line)")
}
