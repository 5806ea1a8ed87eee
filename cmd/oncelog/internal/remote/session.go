package remote

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/client"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
)

// Session is one run of a command with a broker.
type Session struct {
	ui.Session
	Broker client.Flags
	Client *kgo.Client
	Admin  *kadm.Client
}

// Action is the work that a command does with a broker. Its context ends after --timeout.
type Action func(ctx context.Context, args []string) error

// parent returns a command that only has subcommands.
func parent(use, short, long string, children ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{Use: use, Short: short, Long: long + helpEnd, Args: ui.UnknownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() }}
	var examples []string
	for _, child := range children {
		first, _, _ := strings.Cut(child.Example, "\n\n")
		examples = append(examples, first)
	}
	cmd.Example = strings.Join(examples, "\n")
	cmd.AddCommand(children...)
	return cmd
}

// Command completes a command that needs a broker. check validates the command line before the
// command connects, and may be nil.
func (s *Session) Command(cmd *cobra.Command, check func(args []string) error, do Action) *cobra.Command {
	cmd.Use += " --server HOST:PORT"
	cmd.Long += helpEnd
	cmd.Args = ui.Usage(cmd.Args)
	if cmd.ValidArgsFunction == nil {
		cmd.ValidArgsFunction = cobra.NoFileCompletions
	}
	s.Broker.Add(cmd)
	s.Bind(cmd, func(ctx context.Context, args []string) error {
		if check != nil {
			if err := check(args); err != nil {
				return ui.UsageError(cmd, err)
			}
		}
		return s.Connected(ctx, args, do)
	})
	return cmd
}

// Connected connects, runs the action, and writes its output.
func (s *Session) Connected(ctx context.Context, args []string, do Action) (err error) {
	if s.Client, err = s.Broker.Connect(ctx); err != nil {
		return err
	}
	defer s.Client.Close()
	s.Admin = kadm.NewClient(s.Client)
	err = s.Broker.Within(ctx, func(ctx context.Context) error { return do(ctx, args) })
	if failed := s.Out.Flush(); failed != nil {
		return fmt.Errorf("write the output: %w", failed)
	}
	return err
}

// Note prints a remark on standard error.
func (s *Session) Note(format string, a ...any) {
	ui.Note(s.Stderr, format, a...)
}

// refusal returns the error of a code, with the broker's message if there is one; nil for no error.
func refusal(code int16, message *string) error {
	if message == nil {
		return kerr.ErrorForCode(code)
	}
	return Explained(kerr.ErrorForCode(code), *message)
}

// Explained replaces the general text of an error by the broker's message, if there is one.
func Explained(err error, message string) error {
	if known, ok := errors.AsType[*kerr.Error](err); ok && message != "" {
		return &explainedError{known, message}
	}
	return err
}

// explainedError is an error code with the broker's message.
type explainedError struct {
	code    *kerr.Error
	message string
}

func (e *explainedError) Error() string { return ui.InertLine(e.message) + " (" + e.code.Message + ")" }
func (e *explainedError) Unwrap() error { return e.code }

// OrEmpty returns the content of a nullable string, or "" for null.
func OrEmpty(text *string) string {
	if text == nil {
		return ""
	}
	return *text
}
