// Package bundle has the command debug, whose subcommand bundle collects an archive for a bug report
// from the admin addresses of running brokers.
package bundle

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
)

// NewCommand returns the command debug.
func NewCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "debug",
		Short:   "Collect information for a bug report",
		Long:    "Collect information for a bug report.\n\n" + exitHelp,
		Example: "  oncelog debug bundle",
		Args:    ui.UnknownCommand,
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newBundleCommand())
	return cmd
}

// run is one run of 'debug bundle'.
type run struct {
	ui.Session
	collector
	addresses []string
}

func newBundleCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "bundle [FILE]",
		Short:   "Write an archive of the state of running brokers",
		Long:    bundleHelp,
		Example: bundleExamples,
		Args:    ui.Usage(cobra.MaximumNArgs(1)),
	}
	r := &run{}
	cmd.Flags().StringSliceVar(&r.addresses, "admin", []string{"localhost:9644"},
		"`HOST:PORT` of a broker's --admin; can be repeated, or separated by commas")
	cmd.Flags().DurationVar(&r.duration, "duration", 10*time.Second, "how long to record profiles, in whole seconds")
	cmd.Flags().DurationVar(&r.timeout, "timeout", 30*time.Second, "how long a broker may take to answer")
	r.Bind(cmd, func(ctx context.Context, args []string) error {
		if err := r.check(); err != nil {
			return ui.UsageError(cmd, err)
		}
		ctx, stop := ui.Interruptible(ctx)
		defer stop()
		name := "oncelog-bundle-" + time.Now().UTC().Format("20060102-150405") + ".zip"
		if len(args) > 0 {
			name = args[0]
		}
		if name == "-" {
			return r.toOutput(ctx, cmd.OutOrStdout())
		}
		return r.toFile(ctx, name)
	})
	return cmd
}

func (r *run) check() error {
	switch {
	case r.duration < time.Second || r.duration%time.Second != 0:
		return fmt.Errorf("--duration %v: want whole seconds, such as 10s", r.duration)
	case r.timeout <= 0:
		return fmt.Errorf("--timeout %v: want a time such as 30s", r.timeout)
	case len(r.addresses) == 0:
		return errors.New("--admin is empty: want HOST:PORT, such as localhost:9644")
	}
	for i, given := range r.addresses {
		address := strings.TrimSuffix(strings.TrimPrefix(strings.TrimSpace(given), "http://"), "/")
		if _, _, err := net.SplitHostPort(address); err != nil || strings.ContainsAny(address, `/\@?#`) {
			return fmt.Errorf("--admin %q: want HOST:PORT, such as localhost:9644", given)
		}
		r.addresses[i] = address
	}
	r.addresses = slices.Compact(slices.Sorted(slices.Values(r.addresses)))
	return nil
}

func (r *run) toOutput(ctx context.Context, w io.Writer) error {
	if ui.TerminalWidth(w) > 0 {
		return errors.New("the archive is not text: name a file, or redirect the output")
	}
	results, err := r.write(ctx, w)
	if err != nil {
		return err
	}
	return r.reportMissing(results)
}

// toFile creates the file first, so that a wrong path fails at once. It never overwrites a file.
func (r *run) toFile(ctx context.Context, name string) error {
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return fmt.Errorf("create the archive: %w", err)
	}
	results, err := r.write(ctx, f)
	if err = errors.Join(err, f.Close()); err != nil {
		return errors.Join(err, os.Remove(name))
	}
	r.Out.File(name)
	for _, one := range results {
		r.Out.Begin("part")
		r.Out.String("part", one.path)
		r.Out.OptionalInt("bytes", int64(len(one.content)), one.err == nil)
		r.Out.OptionalString("problem", one.problem())
		r.Out.End()
	}
	if err := r.Out.Flush(); err != nil {
		return fmt.Errorf("write the output: %w", err)
	}
	ui.Note(r.Stderr, "wrote %s; it has the names of hosts, users, topics and groups, but no records or passwords", name)
	return r.reportMissing(results)
}

// write collects the parts of all brokers, and writes the archive unless every part is missing.
func (r *run) write(ctx context.Context, w io.Writer) ([]result, error) {
	ui.Note(r.Stderr, "recording profiles for %v", r.duration)
	began := time.Now()
	results := r.collect(ctx, r.addresses)
	if countMissing(results) == len(results) {
		return nil, fmt.Errorf("nothing could be collected from %s: %w\n"+
			"--admin takes the address that 'oncelog serve --admin' listens on", r.addresses[0], results[0].err)
	}
	if err := writeArchive(w, results, began); err != nil {
		return nil, fmt.Errorf("write the archive: %w", err)
	}
	return results, nil
}

// exitIncomplete is the exit status for an archive that lacks some parts.
const exitIncomplete = 1

func (r *run) reportMissing(results []result) error {
	if n := countMissing(results); n > 0 {
		err := fmt.Errorf("%d of %d parts are missing; %s in the archive has the reasons", n, len(results), summaryFile)
		return &ui.ExitError{Code: exitIncomplete, Err: err}
	}
	return nil
}

const exitHelp = `Exit status: 0 done, 1 the archive was written but lacks parts, 2 no archive
was written.`

const bundleHelp = `Write a zip archive for a bug report. FILE defaults to a new name in the current
directory, and - is standard output. The brokers must run with --admin. For each
of them the archive has:

  version.txt        the version of the broker
  configuration.txt  the properties that it was started with, without secrets
  topics.json        the topics and their configurations
  cluster.json       the state of all nodes, or null for a single broker
  health.txt, metrics.txt, status.html
                     what /health, /metrics and the status page show
  goroutines.txt     the stacks of all goroutines, without their arguments
  *.pprof            profiles of the heap, the CPU, blocking and mutexes

The archive has no records, passwords or private keys. It does have the names of
hosts, files, topics, groups, transactional ids, and throttled users and
clients. Attach the broker's log separately.

A part that cannot be collected is named with its reason, in the output and in
` + summaryFile + `. After Ctrl-C, the archive has the parts that were complete. If a
broker serves profiles only to its own machine, run the command there.

` + exitHelp

const bundleExamples = `  oncelog debug bundle

  # all nodes of a cluster
  oncelog debug bundle --admin a.example:9644,b.example:9644,c.example:9644

  # in a container
  docker exec CONTAINER /oncelog debug bundle - > bundle.zip`
