package steer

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

// session is one run of a command with a broker.
type session struct {
	ui.Session
	broker client.Flags
	client *kgo.Client
	admin  *kadm.Client
}

// action is what a command does with a broker. It has the time of --timeout.
type action func(ctx context.Context, args []string) error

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

// command completes a command that needs a broker. check returns what is wrong with the command
// line, before the broker is asked; it may be nil.
func (s *session) command(cmd *cobra.Command, check func(args []string) error, do action) *cobra.Command {
	cmd.Use += " --server HOST:PORT"
	cmd.Long += helpEnd
	cmd.Args = ui.Usage(cmd.Args)
	if cmd.ValidArgsFunction == nil {
		cmd.ValidArgsFunction = cobra.NoFileCompletions
	}
	s.broker.Add(cmd)
	s.Bind(cmd, func(ctx context.Context, args []string) error {
		if check != nil {
			if err := check(args); err != nil {
				return ui.UsageError(cmd, err)
			}
		}
		return s.connected(ctx, args, do)
	})
	return cmd
}

// orServer lets a command that reads directories ask a broker instead, if the command line names
// one. The command then has so many arguments, and refuses the flags that only directories know.
func (s *session) orServer(cmd *cobra.Command, arguments int, help string, do action, directoriesOnly ...string) {
	s.broker.Add(cmd)
	words := strings.Fields(cmd.Use)
	words[1] = "{" + words[1] + " | --server HOST:PORT}"
	cmd.Use = strings.Join(words, " ")
	body, status, _ := strings.Cut(cmd.Long, "\n\nExit status:")
	cmd.Long = body + "\n\n" + help + "\n\n" + ui.ClientHelp + "\n\nExit status:" + status
	cmd.Example += fmt.Sprintf("\n\n  # with a running broker\n  oncelog %s %s%s --server localhost:9092",
		cmd.Parent().Name(), cmd.Name(), strings.Repeat(" billing", arguments))
	check, run := cmd.Args, cmd.RunE
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if !s.broker.Given() {
			return check(cmd, args)
		}
		for _, name := range directoriesOnly {
			if cmd.Flags().Changed(name) {
				return ui.UsageError(cmd, fmt.Errorf("--%s is for directories, not for --server", name))
			}
		}
		return ui.Usage(cobra.ExactArgs(arguments))(cmd, args)
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !s.broker.Given() {
			return run(cmd, args)
		}
		if err := s.Open(cmd); err != nil {
			return err
		}
		return s.connected(cmd.Context(), args, do)
	}
}

// connected connects, does the action, and writes its output.
func (s *session) connected(ctx context.Context, args []string, do action) (err error) {
	if s.client, err = s.broker.Connect(ctx); err != nil {
		return err
	}
	defer s.client.Close()
	s.admin = kadm.NewClient(s.client)
	err = s.broker.Within(ctx, func(ctx context.Context) error { return do(ctx, args) })
	if failed := s.Out.Flush(); failed != nil {
		return fmt.Errorf("write the output: %w", failed)
	}
	return err
}

// note prints a remark on standard error.
func (s *session) note(format string, a ...any) {
	ui.Note(s.Stderr, format, a...)
}

// text adds a value that may be empty, which a table shows as a dash.
func (s *session) text(name, value string) {
	if value == "" && !s.Out.JSON {
		value = "-"
	}
	s.Out.String(name, value)
}

// refusal returns the error of a code, with the broker's message if there is one; nil for no error.
func refusal(code int16, message *string) error {
	if message == nil {
		return kerr.ErrorForCode(code)
	}
	return explained(kerr.ErrorForCode(code), *message)
}

// explained replaces the general text of an error by the broker's message, if there is one.
func explained(err error, message string) error {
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

// child returns the subcommand of that name.
func child(cmd *cobra.Command, name string) *cobra.Command {
	for _, c := range cmd.Commands() {
		if c.Name() == name {
			return c
		}
	}
	panic("no command " + name + " below " + cmd.Name())
}
