package ui

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/internal/basics/text"
	"github.com/oncelog/oncelog/internal/store/datadir"
)

// Exit codes of every subcommand.
const (
	ExitOK      = 0 // no damage; torn and zero tails are normal
	ExitDamaged = 1 // damage was found
	ExitFailed  = 2 // it failed: no such file, no permission, wrong usage
)

// ExitError ends the program with an exit code. Its text is printed unless it is empty.
type ExitError struct {
	Code int
	Err  error
}

func (e *ExitError) Error() string {
	if e.Err == nil {
		return ""
	}
	return e.Err.Error()
}

func (e *ExitError) Unwrap() error { return e.Err }

// ExitCode returns the exit code for an error.
func ExitCode(err error) int {
	if e, ok := errors.AsType[*ExitError](err); ok {
		return e.Code
	}
	return ExitFailed
}

// UsageError returns the error for a wrong command line.
func UsageError(cmd *cobra.Command, err error) error {
	return &ExitError{Code: ExitFailed, Err: fmt.Errorf("%w\nSee '%s --help' for examples", err, cmd.CommandPath())}
}

// Usage returns an argument check whose error shows the usage of the command.
func Usage(check cobra.PositionalArgs) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if check(cmd, args) == nil {
			return nil
		}
		plural := "s"
		if len(args) == 1 {
			plural = ""
		}
		return UsageError(cmd, fmt.Errorf("%d argument%s given: want '%s'", len(args), plural, strings.TrimSuffix(cmd.UseLine(), " [flags]")))
	}
}

// ErrOutput stops a command whose output cannot be written any more.
var ErrOutput = errors.New("the output takes no more")

// Execute runs one command line, prints its error, and returns the exit code.
func Execute(root *cobra.Command, args []string, stdout, stderr io.Writer) int {
	stderr = inertWriter{stderr, newAdviser(root, args)}
	root.SilenceUsage, root.SilenceErrors = true, true
	root.SetFlagErrorFunc(flagError(root, args))
	guardFlags(root)
	root.SetArgs(args)
	root.SetOut(stdout)
	root.SetErr(stderr)
	cmd, err := root.ExecuteC()
	if err == nil {
		return ExitOK
	}
	if errors.Is(err, datadir.ErrMember) && cmd.Flag("server") != nil {
		err = fmt.Errorf("%w\nTo use the running cluster, give --server HOST:PORT instead of the directory", err)
	}
	err = WithAccessAdvice(err)
	if plain := text.Plain(err); plain != "" {
		fmt.Fprintf(stderr, "oncelog: %s\n", plain)
	}
	return ExitCode(err)
}

// UnknownCommand is an argument check that refuses unknown subcommands.
func UnknownCommand(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	guess := ""
	cmd.SuggestionsMinimumDistance = 2 // maximum number of different letters
	if like := cmd.SuggestionsFor(args[0]); len(like) > 0 {
		guess = fmt.Sprintf("; did you mean '%s %s'?", cmd.CommandPath(), like[0])
	}
	return UsageError(cmd, fmt.Errorf("unknown command %q%s", args[0], guess))
}
