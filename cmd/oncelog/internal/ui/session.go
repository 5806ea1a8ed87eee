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
	OutputFlag(cmd, new(string))
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := s.Open(cmd); err != nil {
			return err
		}
		return run(cmd.Context(), args)
	}
}

// Open sets up the session of a command that has the flag -o.
func (s *Session) Open(cmd *cobra.Command) (err error) {
	if s.Out, err = NewOutput(cmd.OutOrStdout(), cmd.Flag("output").Value.String()); err != nil {
		return UsageError(cmd, err)
	}
	s.Stderr, s.Progress = cmd.ErrOrStderr(), NewProgress(cmd.ErrOrStderr())
	return nil
}

// OutputFlag adds the flag that chooses the format of the output.
func OutputFlag(cmd *cobra.Command, format *string) {
	cmd.Flags().StringVarP(format, "output", "o", FormatText, "text, wide (all columns on a narrow terminal) or json (one object per line)")
	CompleteChoices(cmd, "output", FormatText, "wide", FormatJSON)
}
