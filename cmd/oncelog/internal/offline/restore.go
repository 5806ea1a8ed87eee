package offline

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/bucketurl"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/basics/text"
	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/internal/tier/points"
	"github.com/oncelog/oncelog/log/bucket"
)

// NewRestoreCommand returns the command restore.
func NewRestoreCommand() *cobra.Command {
	r := &restore{}
	cmd := &cobra.Command{
		Use:     "restore URL DIR",
		Short:   "Rebuild a lost store from the restore points in its bucket",
		Long:    restoreHelp,
		Example: restoreExamples,
		Args:    r.checkArguments,
	}
	r.Bind(cmd, func(ctx context.Context, args []string) error {
		ctx, stop := ui.Interruptible(ctx)
		defer stop()
		return errors.Join(r.run(ctx, args), r.Out.Flush())
	})
	f := cmd.Flags()
	f.BoolVar(&r.list, "list", false, "list the restore points instead")
	f.StringVar(&r.point, "point", "", "restore the point with this `ID`, and not the newest")
	f.StringVar(&r.store, "store", "", "only the points of the store with this `ID`")
	f.StringVar(&r.forget, "forget", "", "show what the bucket has of the unused store with this `ID`; --apply deletes it")
	f.BoolVar(&r.apply, "apply", false, "with --forget: delete; without it nothing is changed")
	f.BoolVar(&r.stopped, "stopped", false, "with --apply: confirm that a store without a clean stop is not running")
	f.BoolVar(&r.force, "force", false, "like --stopped, but delete even the only store, or one that has just been active")
	r.location.AddEndpointFlag(f)
	return cmd
}

// restore is one run of the command.
type restore struct {
	ui.Session
	location             bucketurl.Location
	list, apply, force   bool
	stopped              bool
	point, store, forget string
}

func (r *restore) checkArguments(cmd *cobra.Command, args []string) error {
	var err error
	switch {
	case r.apply && r.forget == "":
		err = errors.New("--apply needs --forget")
	case r.force && !r.apply:
		err = errors.New("--force needs --forget and --apply")
	case r.stopped && !r.apply:
		err = errors.New("--stopped needs --forget and --apply")
	case r.forget != "" && (len(args) != 1 || r.list || r.point != "" || r.store != ""):
		err = errors.New("want 'oncelog restore --forget ID URL', without DIR, --list, --point and --store")
	case r.list && (len(args) != 1 || r.point != ""):
		err = errors.New("want 'oncelog restore --list URL', without DIR and --point")
	case r.forget == "" && !r.list && len(args) != 2:
		return ui.Usage(cobra.ExactArgs(2))(cmd, args)
	default:
		r.location.URL = args[0]
		err = r.location.Validate()
	}
	if err != nil {
		return ui.UsageError(cmd, err)
	}
	return nil
}

func (r *restore) run(ctx context.Context, args []string) error {
	b, err := r.location.Open(ctx)
	switch {
	case err != nil:
		return err
	case r.list:
		return r.showPoints(ctx, points.Patient(b), r.store)
	case r.forget != "":
		return r.forgetStore(ctx, points.Patient(b))
	}
	return r.restore(ctx, b, args[1])
}

func (r *restore) restore(ctx context.Context, b bucket.Bucket, dir string) error {
	var findings []oncelog.RestoreFinding
	p, err := oncelog.Restore(ctx, b, dir, oncelog.RestoreOptions{Point: r.point, Store: r.store,
		Found:    func(f oncelog.RestoreFinding) { findings = append(findings, f) },
		Progress: func(done, total int64) { r.Progress.Share(dir, done, total) }})
	r.Progress.Done()
	switch {
	case err != nil && ctx.Err() != nil && !errors.Is(err, points.ErrClaimStays):
		return errors.New("stopped: nothing is restored")
	case errors.Is(err, oncelog.ErrRestorePointDamaged):
		return &ui.ExitError{Code: ui.ExitDamaged, Err: fmt.Errorf("%w\nChoose a point with --point; 'oncelog verify --tier %s' shows which are damaged", err, r.address())}
	case errors.Is(err, oncelog.ErrSeveralStores):
		return fmt.Errorf("%w\nName it with --store; 'oncelog restore --list %s' shows their points", err, r.address())
	case err != nil:
		return err
	}
	warnIfVolatile(r.Stderr, dir)
	w := r.Out
	for _, f := range findings {
		partition := ""
		if f.Partition.Topic != "" {
			partition = f.Partition.String()
		}
		w.Begin("finding")
		w.String("finding", f.Kind)
		w.String("partition", partition)
		w.String("object", f.Object)
		w.String("text", f.Text)
		w.End()
	}
	w.Begin("summary")
	w.String("directory", dir)
	w.String("store", p.Store)
	w.String("point", p.ID)
	w.Time("time", p.Time)
	w.Int("topics", int64(p.Topics))
	w.Int("partitions", int64(p.Partitions))
	w.Size("bytes", p.Bytes)
	w.Size("tiered_bytes", p.TieredBytes)
	w.String("new_store", p.NewStore)
	w.End()
	if err := w.Flush(); err != nil {
		return fmt.Errorf("%s is complete, but: write the output: %w", dir, err)
	}
	if p.Skipped > 0 {
		ui.Note(r.Stderr, "this is not the newest point, because the bucket lacks objects of %d newer ones, whose records this one has. If it is a mirror, "+
			"bring it up to date and restore again", p.Skipped)
	}
	if p.Missing > 0 {
		ui.Note(r.Stderr, "%d tiered segments are missing; put them back from the versions or a backup of the bucket", p.Missing)
	}
	if slices.ContainsFunc(findings, func(f oncelog.RestoreFinding) bool { return f.Kind == points.Beyond }) {
		ui.Note(r.Stderr, "the restored store lacks the records beyond the point. They belong to the original, %s, so keep that store in the bucket if you need them", p.Store)
	}
	ui.Note(r.Stderr, "start the broker on %s with --tier %s, and then restart the producers that report errors", dir, r.address())
	ui.Note(r.Stderr, "the restored store has the id %s. If this is a rehearsal, stop that store afterwards, and run: oncelog restore --forget %[1]s --apply %s",
		p.NewStore, r.address())
	return nil
}

// address returns the arguments that name the bucket, quoted for a shell.
func (r *restore) address() string {
	if r.location.Endpoint == "" {
		return text.ShellWord(r.location.URL)
	}
	return text.ShellWord(r.location.URL) + " --tier-endpoint " + text.ShellWord(r.location.Endpoint)
}

// showPoints writes a row for each point, and one for each store.
func (r *restore) showPoints(ctx context.Context, b bucket.Bucket, store string) error {
	stores, err := points.Stores(ctx, b, store)
	if err != nil {
		return err
	}
	if len(stores) == 0 {
		return fmt.Errorf("%v has no store: use the URL, with its prefix, that the store was started with", b)
	}
	infos, err := points.Describe(ctx, b, stores)
	if err != nil {
		return err
	}
	w, unreadable := r.Out, 0
	for _, p := range infos {
		w.Begin("point")
		w.String("store", p.History.String())
		w.String("point", p.ID())
		w.Time("time", p.Time)
		w.OptionalInt("topics", int64(p.Topics), p.Err == nil)
		w.OptionalInt("partitions", int64(p.Partitions), p.Err == nil)
		w.OptionalInt("bytes", p.Bytes, p.Err == nil)
		w.OptionalInt("tiered_bytes", p.TieredBytes, p.Err == nil)
		w.End()
		if p.Err != nil {
			unreadable++
			w.BeginChild("unreadable")
			w.String("reason", p.Err.Error())
			w.End()
		}
	}
	for _, s := range stores {
		w.Begin("store")
		w.String("store", s.History.String())
		w.Int("points", int64(len(s.Points)+s.Omitted))
		w.End()
		if s.Omitted > 0 {
			ui.Note(r.Stderr, "the oldest %d points of %s are not shown. The id of one is the first and the last part of its name below %s, without the zeros in front",
				s.Omitted, s.History, tier.PointsPrefix(s.History))
		}
	}
	if unreadable > 0 {
		return &ui.ExitError{Code: ui.ExitDamaged, Err: fmt.Errorf("%d of %d restore points cannot be read", unreadable, len(infos))}
	}
	return nil
}

// activeAge is how long after its last write to the bucket a store counts as running.
const activeAge = 10 * time.Minute

// forgetStore deletes what the bucket has of a store, or shows it.
func (r *restore) forgetStore(ctx context.Context, b bucket.Bucket) error {
	history, err := tier.ParseID(r.forget)
	if err != nil {
		return fmt.Errorf("--forget: %w", err)
	}
	before, err := sizeOfStore(ctx, b, history)
	if err != nil {
		return err
	}
	stores, err := points.Stores(ctx, b, "")
	if err != nil {
		return err
	}
	i := slices.IndexFunc(stores, func(s points.Store) bool { return s.History == history })
	if i < 0 && before.objects == 0 {
		return fmt.Errorf("%v has no store %s, so there is nothing to delete. A copy that was restored without write access has no id there: 'oncelog restore --list %s' shows its stores", b, history, r.address())
	}
	stopped, err := tier.HasStopped(ctx, b, history)
	if err != nil {
		return err
	}
	flag, objection := objectionTo(stores, history, stopped)
	confirmed := r.force || (r.stopped && flag == "--stopped")
	if r.apply && objection != nil && !confirmed {
		return objection
	}
	left := before
	if r.apply {
		if err := tier.Forget(ctx, b, history); err != nil {
			return fmt.Errorf("%w; run the command again to delete the rest", err)
		}
		if left, err = sizeOfStore(ctx, b, history); err != nil {
			return err
		}
	}
	w := r.Out
	w.Begin("summary")
	w.String("store", r.forget)
	w.Int("objects", left.objects)
	w.Size("bytes", left.bytes)
	w.Int("deleted_objects", max(before.objects-left.objects, 0))
	w.End()
	if err := w.Flush(); err != nil || r.apply {
		return err
	}
	if i >= 0 && !stores[i].Active.IsZero() {
		ui.Note(r.Stderr, "it last wrote to the bucket at %s; an idle store writes nothing", ui.TimeText(stores[i].Active.UnixMilli()))
	}
	if objection != nil {
		ui.Note(r.Stderr, "nothing was changed, and --apply alone would be refused: %v", objection)
		return nil
	}
	ui.Note(r.Stderr, "nothing was changed. If this store will never run again, add --apply: that deletes its restore points, and the tiered segments that no restored copy uses")
	return nil
}

// objectionTo returns why a store must not be deleted without a confirmation, and the flag that gives it. stopped is
// set if the bucket shows a clean stop.
func objectionTo(stores []points.Store, history tier.ID, stopped bool) (flag string, _ error) {
	if i := slices.IndexFunc(stores, func(s points.Store) bool { return s.History == history }); i >= 0 {
		s := stores[i]
		othersHavePoints := slices.ContainsFunc(stores, func(s points.Store) bool { return s.History != history && len(s.Points) > 0 })
		switch {
		case len(stores) == 1 || (len(s.Points) > 0 && !othersHavePoints):
			return "--force", fmt.Errorf("%s is the only store with restore points in this bucket, so nothing could be restored afterwards; add --force if you want that", history)
		case stopped || s.Active.IsZero(): // the latter was never started
			return "", nil
		case time.Since(s.Active) < activeAge:
			return "--force", fmt.Errorf("%s was active at %s and may be running. Deleting a running store loses its tiered records, so stop it cleanly. "+
				"If it is a cluster or was killed, wait until %s, and add --stopped (--force does not wait)",
				history, ui.TimeText(s.Active.UnixMilli()), ui.TimeText(s.Active.Add(activeAge).UnixMilli()))
		}
	}
	return "--stopped", fmt.Errorf("%s may be running, because an idle store writes nothing to the bucket and it has recorded no stop, and it would lose its tiered records; "+
		"make sure that no broker shows this id on its status page, and add --stopped", history)
}

type storeSize struct{ objects, bytes int64 }

func sizeOfStore(ctx context.Context, b bucket.Bucket, history tier.ID) (s storeSize, err error) {
	err = bucket.Walk(ctx, b, history.String()+"/", func(o bucket.Object) error {
		s.objects, s.bytes = s.objects+1, s.bytes+o.Size
		return nil
	})
	return s, err
}
