package source

import (
	"cmp"
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/offline"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/remote"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/log"
)

// DirsHelp explains DIR for the commands that read a state topic.
const DirsHelp = `DIR is a log directory; name all directories of a broker that has several
(log.dirs).`

// Run is one run of a command. Its Session has the output, and a client if View is nil.
type Run struct {
	remote.Session
	View *offline.View // nil with --server
	at   time.Time     // of --at
}

// Command completes a command. With a broker, the command takes only the given number of names as
// arguments. Otherwise directories precede the names, and cmd.Args checks the arguments. A directory
// takes precedence over variables and the selected profile. check validates the flags, and may be nil.
// do receives the names.
func (r *Run) Command(cmd *cobra.Command, names int, check func() error, do remote.Action) *cobra.Command {
	r.Broker.Add(cmd)
	ui.OutputFlag(cmd, new(string))
	withDirs, usesBroker := cmd.Args, false
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		usesBroker = r.Broker.Given() || len(args) <= names && r.Broker.Available()
		switch {
		case !usesBroker:
			return ui.Usage(withDirs)(cmd, args)
		case cmd.Flags().Changed("at"):
			return ui.UsageError(cmd, errors.New("--at is for directories, not for --server"))
		}
		return ui.Usage(cobra.ExactArgs(names))(cmd, args)
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if check != nil {
			if err := check(); err != nil {
				return ui.UsageError(cmd, err)
			}
		}
		if err := r.Open(cmd); err != nil {
			return err
		}
		if usesBroker {
			return r.Connected(cmd.Context(), args, do)
		}
		dirs := len(args) - names
		return offline.Inspect(&r.Session.Session, args[:dirs], r.Now, func(v *offline.View) error {
			r.View = v
			return do(cmd.Context(), args[dirs:])
		})
	}
	return cmd
}

// Now returns the time by which ages are computed.
func (r *Run) Now() time.Time { return cmp.Or(r.at, time.Now()) }

// AddClock adds the flag --at, which sets the result of Now.
func (r *Run) AddClock(cmd *cobra.Command) {
	cmd.Flags().Var(clockFlag{&r.at}, "at", "compute ages as of this time, such as that of a copy, instead of now")
}

// ExtentOf returns the extent of a partition in a directory, which ends at the log end.
func ExtentOf(f log.Frontiers) remote.Extent {
	return remote.Extent{Start: f.LogStart, Stable: f.LastStable, End: f.LogEnd, Known: true}
}

// clockFlag is a flag for the time by which ages are computed.
type clockFlag struct{ at *time.Time }

func (f clockFlag) String() string { return "" }
func (f clockFlag) Type() string   { return "time" }

func (f clockFlag) Set(text string) error {
	ms, ok, err := ui.ParseMillis(text)
	if errors.Is(err, ui.ErrSeconds) {
		return err
	}
	if err != nil || !ok {
		return errors.New("want a time like 2026-01-02T15:04:05Z, or one like @1700000000000")
	}
	*f.at = time.UnixMilli(ms)
	return nil
}
