package offline

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/bucketurl"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/basics/text"
	"github.com/oncelog/oncelog/internal/cluster/nodefile"
	"github.com/oncelog/oncelog/internal/fsck"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// NewVerifyCommand returns the command verify.
func NewVerifyCommand() *cobra.Command {
	v := &verification{fs: vfs.Machine()}
	cmd := &cobra.Command{
		Use:     "verify DIR...",
		Short:   "Check log directories or partitions for damage",
		Long:    verifyHelp,
		Example: verifyExamples,
		Args:    v.checkArguments,
	}
	v.Bind(cmd, func(ctx context.Context, args []string) error {
		ctx, stop := ui.Interruptible(ctx)
		defer stop()
		return v.run(ctx, args)
	})
	cmd.Flags().StringVar(&v.topic, "topic", "", "only partitions of this topic")
	cmd.Flags().StringVar(&v.tier.URL, "tier", "", "also check the bucket at this `URL`; then DIR is optional")
	v.tier.AddEndpointFlag(cmd.Flags())
	return cmd
}

// verification is one run of verify. Not safe for concurrent use.
type verification struct {
	ui.Session
	fs    vfs.FS
	topic string
	tier  bucketurl.Location

	verificationSums
	damagedDir  string // the first log directory with damage
	directories int    // checked, or with a checked partition
	partitions  int    // checked completely or not
	unfinished  int    // not checked completely
	incomplete  bool   // something could not be read

	held      []heldFinding // findings to print below the table
	heldCount int           // including dropped ones
}

// errStopped is the error of a run that Ctrl-C stopped.
var errStopped = errors.New("stopped before everything was checked")

// run verifies all directories, and continues after an error.
func (v *verification) run(ctx context.Context, dirs []string) error {
	var ended error
	for _, dir := range dirs {
		before := v.damage
		ended = v.directory(ctx, dir)
		if v.damage > before && v.damagedDir == "" {
			v.damagedDir = holderOf(v.fs, dir)
		}
		if errors.Is(ended, errStopped) || errors.Is(ended, ui.ErrOutput) {
			break
		}
		if ended != nil {
			v.report(ended)
			ended = nil
		}
	}
	if ended == nil && v.tier.URL != "" {
		ended = v.bucket(ctx, dirs)
	}
	v.Progress.Done()
	v.showHeld()
	v.summary(ended)
	if err := v.Out.Flush(); err != nil {
		return &ui.ExitError{Code: ui.ExitFailed, Err: fmt.Errorf("write the output: %w", err)}
	}
	switch {
	case ended != nil:
		return &ui.ExitError{Code: ui.ExitFailed, Err: ended}
	case v.damage > 0 && v.damagedDir == "":
		return &ui.ExitError{Code: ui.ExitDamaged, Err: errors.New("there is damage in the bucket: 'oncelog verify --help' says what to do")}
	case v.damage > 0:
		return &ui.ExitError{Code: ui.ExitDamaged, Err: damageError(v.fs, v.damagedDir)}
	case v.incomplete:
		return &ui.ExitError{Code: ui.ExitFailed}
	}
	return nil
}

// damageError returns the error that says what to do about damage in a log directory.
func damageError(fsys vfs.FS, dir string) error {
	if err := memberRefusal(fsys, dir, true); err != nil {
		return fmt.Errorf("there is damage in %w", err)
	}
	return fmt.Errorf("there is damage: 'oncelog repair %s' shows what can be kept", text.ShellWord(dir))
}

// holderOf returns dir, or its log directory if dir is the directory of a partition.
func holderOf(fsys vfs.FS, dir string) string {
	if c, err := ListContents(fsys, dir); err != nil || !c.IsPartition() {
		return dir
	}
	if absolute, err := filepath.Abs(dir); err == nil {
		dir = absolute
	}
	return filepath.Dir(dir)
}

// report reports what could not be read. The run continues.
func (v *verification) report(err error) {
	v.Progress.Done()
	v.incomplete = true
	ui.Note(v.Stderr, "%v", err)
}

// directory verifies a log directory, or one partition of it.
func (v *verification) directory(ctx context.Context, dir string) error {
	c, err := ListContents(v.fs, dir)
	if err != nil {
		return err
	}
	absolute, err := filepath.Abs(dir)
	if err != nil {
		return err
	}
	if !c.IsPartition() {
		return v.logDirectory(ctx, dir, c)
	}
	tp, err := topic.ParseDir(filepath.Base(absolute))
	root := v.verifier(filepath.Dir(absolute))
	if err == nil {
		if err := memberRefusal(v.fs, root.Dir, false); err != nil {
			return err
		}
		root.ReadRoot()
	} else { // a copy, which the log directory does not know
		tp = topic.Partition{Topic: filepath.Base(absolute), Index: unnamed}
	}
	v.directoryRow(dir, root, 1)
	v.measure([]string{dir})
	return v.partition(ctx, root, dir, tp)
}

// logDirectory verifies the partitions of a log directory, and the files at its root.
func (v *verification) logDirectory(ctx context.Context, dir string, c *Contents) error {
	if err := c.Refusal(dir); err != nil {
		return err
	}
	var chosen []topic.Partition
	var paths []string
	for _, tp := range c.Partitions {
		if v.topic == "" || tp.Topic == v.topic {
			chosen = append(chosen, tp)
			paths = append(paths, filepath.Join(dir, tp.String()))
		}
	}
	if len(chosen) == 0 && v.topic != "" {
		return fmt.Errorf("%s: no partition of topic %q", dir, v.topic)
	}
	root := v.verifier(dir)
	root.ReadRoot()
	v.directoryRow(dir, root, len(chosen))
	root.CheckTorn()
	v.measure(paths)
	for i, tp := range chosen {
		err := v.partition(ctx, root, paths[i], tp)
		if errors.Is(err, errStopped) || errors.Is(err, ui.ErrOutput) {
			return err
		}
		if err != nil {
			v.report(err)
		}
	}
	if v.topic == "" {
		v.surroundings(root, c)
	}
	return nil
}

// verifier returns the Verifier of a log directory.
func (v *verification) verifier(dir string) *fsck.Verifier {
	return &fsck.Verifier{FS: v.fs, Dir: dir, Found: v.found, CheckNode: nodefile.Check, Unreadable: func(path string, err error) {
		if !errors.Is(err, oncelog.ErrNewerFormat) { // that one has its advice
			err = ui.Unreadable(path, err)
		}
		v.report(err)
	}}
}

// surroundings checks the other files at the root, and that every partition in them exists.
func (v *verification) surroundings(r *fsck.Verifier, c *Contents) {
	r.CheckMeta()
	for _, name := range c.pending {
		r.Note(log.SeverityNote, name, "not checked: a directory that waits for Kafka to remove, claim or complete it")
	}
	for _, name := range c.others {
		if name == topic.ClusterMetadata+"-0" {
			r.Note(log.SeverityNote, name, "not checked: Kafka's metadata log")
			continue
		}
		if inside, err := ListContents(v.fs, filepath.Join(r.Dir, name)); err == nil && inside.IsPartition() {
			r.Note(log.SeverityWarning, name, "not checked: it holds the files of a partition, but has not the name of one")
		}
	}
	r.CheckMissing(c.pendingOf)
}

// measure adds up the sizes of the segments, for the progress.
func (v *verification) measure(dirs []string) {
	if v.Progress.Silent() {
		return
	}
	for _, dir := range dirs {
		entries, err := v.fs.ReadDir(dir)
		if err != nil {
			continue // the error is reported when the directory is verified
		}
		for _, e := range entries {
			if !isLogFile(e) {
				continue
			}
			if info, err := v.fs.Stat(filepath.Join(dir, e.Name())); err == nil {
				v.Progress.Total += info.Size()
			}
		}
	}
}
