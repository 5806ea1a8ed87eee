package offline

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/bucketurl"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/basics/text"
	"github.com/oncelog/oncelog/internal/fsck"
	"github.com/oncelog/oncelog/internal/store/kraft"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log/bucket"
)

// NewRepairCommand returns the command repair.
func NewRepairCommand() *cobra.Command {
	r := &repair{}
	cmd := &cobra.Command{
		Use:     "repair DIR...",
		Short:   "Make damaged partitions writable again (--apply writes)",
		Long:    repairHelp,
		Example: repairExamples,
		Args:    r.checkArguments,
	}
	r.Bind(cmd, func(ctx context.Context, args []string) error {
		ctx, stop := ui.Interruptible(ctx)
		defer stop()
		if r.tier.URL != "" {
			var err error
			if r.bucket, err = r.tier.Open(ctx); err != nil {
				return &ui.ExitError{Code: ui.ExitFailed, Err: err}
			}
		}
		return eachDirectory(ctx, &r.Session, vfs.Machine(), args, func(dir string) error {
			one := &repair{Session: r.Session, dir: dir, apply: r.apply, tier: r.tier, bucket: r.bucket, incomplete: r.incomplete}
			one.Progress = ui.NewProgress(r.Stderr)
			return one.run(ctx)
		})
	})
	cmd.Flags().BoolVar(&r.apply, "apply", false, "repair the directory; without it nothing is changed")
	cmd.Flags().StringVar(&r.tier.URL, "tier", "", "`URL` of the store's bucket, from which lost records are downloaded; it is only read")
	r.tier.AddEndpointFlag(cmd.Flags())
	cmd.Flags().BoolVar(&r.incomplete, "tier-accept-incomplete", false, "continue although the bucket is empty or may be an old copy")
	return cmd
}

// repair is one run of the command.
type repair struct {
	ui.Session
	dir        string
	apply      bool
	tier       bucketurl.Location
	bucket     bucket.Bucket // nil without --tier
	incomplete bool
	report     *oncelog.RepairReport
}

func (r *repair) checkArguments(cmd *cobra.Command, args []string) error {
	var err error
	switch {
	case r.tier.URL != "":
		err = r.tier.Validate()
	case r.tier.Endpoint != "":
		err = errors.New("--tier-endpoint needs --tier")
	case r.incomplete:
		err = errors.New("--tier-accept-incomplete needs --tier")
	}
	if err != nil {
		return ui.UsageError(cmd, err)
	}
	return ui.Usage(cobra.MinimumNArgs(1))(cmd, args)
}

func (r *repair) run(ctx context.Context) error {
	err := checkLogDirectory(vfs.Machine(), r.dir)
	if err != nil {
		return &ui.ExitError{Code: ui.ExitFailed, Err: err}
	}
	r.report, err = oncelog.Repair(ctx, r.dir, oncelog.RepairOptions{Apply: r.apply, Bucket: r.bucket, AcceptIncomplete: r.incomplete,
		Progress: func(tp oncelog.TopicPartition, bytes int64) { r.Progress.Add(tp.String(), bytes) }})
	r.Progress.Done()
	r.show(err)
	r.warnReplicated()
	if flushErr := r.Out.Flush(); flushErr != nil && err == nil {
		err = fmt.Errorf("write the output: %w", flushErr)
	}
	if ctx.Err() != nil {
		err = errors.New("stopped: nothing is worse than before; run it again to continue")
	}
	if err != nil {
		return &ui.ExitError{Code: ui.ExitFailed, Err: err}
	}
	return r.verdict()
}

// warnReplicated reports which damaged partitions have replicas on other brokers, if Kafka's
// metadata log is in the directory.
func (r *repair) warnReplicated() {
	if r.report == nil {
		return
	}
	list, err := kraft.ReadReplicated(vfs.Machine(), r.dir)
	if err != nil {
		ui.Note(r.Stderr, "whether damaged partitions have replicas on other brokers is not known: %v", err)
	}
	for _, other := range list {
		if slices.ContainsFunc(r.report.Partitions, func(p oncelog.PartitionRepair) bool { return p.Partition == other.Partition && p.Needed() }) {
			fmt.Fprintf(r.Stderr, "oncelog: %s has %d replicas: a repaired one differs from the others, and Kafka does not notice; if another is undamaged, move this one out of the log directory instead, and Kafka copies the other\n",
				other.Partition, other.Replicas)
		}
	}
}

// leftOnlyHoles reports whether the run has repaired all that a repair without the bucket can. That counts as a
// success, so that a script which starts the broker afterwards needs no --tier.
func (r *repair) leftOnlyHoles() bool {
	hasHole := func(p oncelog.PartitionRepair) bool { return errors.Is(p.Err, fsck.ErrHole) }
	isRefused := func(p oncelog.PartitionRepair) bool { return p.Err != nil && !hasHole(p) }
	partitions := r.report.Partitions
	return r.apply && r.report.Needed() && slices.ContainsFunc(partitions, hasHole) && !slices.ContainsFunc(partitions, isRefused)
}

// verdict returns the error of a completed run, or nil if nothing is damaged.
func (r *repair) verdict() error {
	if r.leftOnlyHoles() {
		ui.Note(r.Stderr, "the directory works again, but some of its records are only in the bucket: repair it once more with --tier, which downloads them")
		return nil
	}
	unrepairable := 0
	for i := range r.report.Partitions {
		if r.report.Partitions[i].Err != nil {
			unrepairable++
		}
	}
	switch {
	case unrepairable > 0:
		return &ui.ExitError{Code: ui.ExitDamaged, Err: fmt.Errorf("%d of %d partitions cannot be repaired: the lines above say why", unrepairable, len(r.report.Partitions))}
	case r.report.Sound:
		return nil
	case r.apply:
		return &ui.ExitError{Code: ui.ExitDamaged, Err: errors.New("some damage is left; run it again, and report it if that does not help")}
	}
	command := "oncelog repair " + text.ShellWord(r.dir)
	if r.tier.URL != "" {
		command += " --tier " + text.ShellWord(r.tier.URL)
	}
	if r.tier.Endpoint != "" {
		command += " --tier-endpoint " + text.ShellWord(r.tier.Endpoint)
	}
	if r.incomplete {
		command += " --tier-accept-incomplete"
	}
	return &ui.ExitError{Code: ui.ExitDamaged, Err: errors.New("there is damage; nothing was changed: '" + command + " --apply' repairs it")}
}
