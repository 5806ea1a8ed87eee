package offline

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/volume"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// NewBackupCommand returns the command backup.
func NewBackupCommand() *cobra.Command {
	b := &backup{fs: vfs.Machine()}
	cmd := &cobra.Command{
		Use:     "backup DIR TO",
		Short:   "Copy a log directory, also while it is in use",
		Long:    backupHelp,
		Example: backupExamples,
		Args:    b.checkArguments,
	}
	b.Bind(cmd, func(ctx context.Context, args []string) error {
		ctx, stop := ui.Interruptible(ctx)
		defer stop()
		if b.to = args[len(args)-1]; b.peer.address != "" {
			return b.fromPeer(ctx)
		}
		b.dir = args[0]
		b.watch.progress, b.watch.name = b.Progress, b.dir
		return b.run(ctx)
	})
	cmd.Flags().BoolVar(&b.noLinks, "no-links", false, "copy what could only be shared by hard links: for a copy that Kafka will write to while the original exists")
	b.peer.add(cmd)
	return cmd
}

// backup is one run of the command.
type backup struct {
	ui.Session
	fs      vfs.FS
	dir, to string
	noLinks bool
	peer    peerFlags
	watch   recoveryWatch
}

func (b *backup) run(ctx context.Context) error {
	err := checkLogDirectory(b.fs, b.dir)
	if err == nil && b.needsRaftLog() {
		return b.fromStoppedNode(ctx)
	}
	var made []catalog.SnapshotPartition
	if err == nil {
		made, err = b.copy(ctx)
	}
	b.watch.done()
	if errors.Is(err, datadir.ErrMember) {
		return b.fromStoppedNode(ctx)
	}
	if err != nil {
		return &ui.ExitError{Code: ui.ExitFailed, Err: err}
	}
	b.checkPlace()
	refused := b.show(made)
	b.showTiered(ctx)
	if err := b.Out.Flush(); err != nil {
		return &ui.ExitError{Code: ui.ExitFailed, Err: fmt.Errorf("%s is complete, but: write the output: %w", b.to, err)}
	}
	if refused > 0 {
		return &ui.ExitError{Code: ui.ExitDamaged, Err: fmt.Errorf("%d of %d partitions are damaged: they are copied as they are, the others are in order", refused, len(made))}
	}
	return b.checkTorn()
}

// checkPlace warns if the finished copy will not last, or is open to other users.
func (b *backup) checkPlace() {
	warnIfVolatile(b.Stderr, b.to)
	isOpen := func(name string) bool {
		info, err := b.fs.Stat(name)
		return err == nil && !vfs.IsClosed(info.Mode())
	}
	if isOpen(b.to) && isOpen(filepath.Join(b.to, vfs.StoreLock)) {
		ui.Note(b.Stderr, "other users can read %s, because its permissions cannot be changed; close it, or a directory above it", b.to)
	}
}

// warnIfVolatile warns if a store that a command has written ends with the machine or container.
func warnIfVolatile(stderr io.Writer, dir string) {
	if warning := volume.Warning(os.DirFS("/"), dir); warning != "" {
		ui.Note(stderr, "%s", warning)
	}
}

// copy copies the directory.
func (b *backup) copy(ctx context.Context) ([]catalog.SnapshotPartition, error) {
	dir, err := filepath.Abs(b.dir)
	if err != nil {
		return nil, err
	}
	if holder := vfs.Holder(b.fs, filepath.Join(dir, datadir.LockFile)); holder != "" {
		fmt.Fprintf(b.Stderr, "oncelog: %s is in use by %s: 'oncelog backup --help' says what is in a copy then\n", b.dir, holder)
	}
	if loan, err := vfs.Borrow(b.fs, dir); err == nil { // otherwise the cleaner goes on, and may cost tries
		defer loan.Close()
	}
	return b.copySteady(ctx, dir)
}

// copySteady calls copyOnce, and calls it again if another process has replaced a segment meanwhile.
func (b *backup) copySteady(ctx context.Context, dir string) ([]catalog.SnapshotPartition, error) {
	made, err := b.copyOnce(ctx, dir)
	for try := 1; errors.Is(err, segment.ErrReplaced) && try < datadir.LiveTries; try++ {
		made, err = b.copyOnce(ctx, dir)
	}
	if errors.Is(err, segment.ErrReplaced) {
		return nil, fmt.Errorf("%s was compacted during each of %d tries: turn its cleaner off for the backup, or stop its program", b.dir, datadir.LiveTries)
	}
	return made, err
}

// copyOnce copies the directory, unless another process compacts a partition meanwhile.
func (b *backup) copyOnce(ctx context.Context, dir string) ([]catalog.SnapshotPartition, error) {
	fsys := Interruptible(ctx, b.fs, b.watch.read)
	var files vfs.FS = fsys
	if b.noLinks {
		files = withoutLinks{vfs.Wrapper{FS: fsys}}
	}
	c, err := catalog.Open(catalog.Options{
		Dir: dir, Log: log.Options{FS: files}, Files: segment.NewFiles(openSegmentsMax, openSegmentsMax), ReadOnly: true, Events: b.event,
	})
	if err != nil {
		return nil, stoppedBackup(ctx, err)
	}
	fsys.release() // the snapshot checks ctx itself, and removes what it wrote
	made, err := c.Snapshot(ctx, b.to)
	return made, stoppedBackup(ctx, errors.Join(err, c.Close(context.WithoutCancel(ctx))))
}

// openSegmentsMax is how many sealed segments are open at once.
const openSegmentsMax = 256

// stoppedBackup returns the error for a run that Ctrl-C stopped, or err if none did.
func stoppedBackup(ctx context.Context, err error) error {
	if err != nil && ctx.Err() != nil {
		return errors.New("stopped: there is no copy")
	}
	return err
}

func (b *backup) event(e storage.Event) {
	if e.Kind == storage.EventProgress {
		b.watch.stage(fmt.Sprintf("%s: %d of %d partitions", e.File, e.Count, e.Total))
	}
}

// withoutLinks is a file system that makes no hard links.
type withoutLinks struct{ vfs.Wrapper }

// Link returns errors.ErrUnsupported.
func (withoutLinks) Link(_, _ string) error { return errors.ErrUnsupported }

// show writes a row for each partition, and the sums. It returns how many are damaged.
func (b *backup) show(made []catalog.SnapshotPartition) (refused int) {
	w := b.Out
	var bytes, shared int64
	for _, p := range made {
		state := "copied"
		if p.Refused != nil {
			state = stateRefused
			refused++
		}
		bytes, shared = bytes+p.Bytes, shared+p.Shared
		w.Begin("partition")
		w.String("partition", p.String())
		w.String("state", state)
		w.OptionalInt("log_start", p.LogStart, p.Refused == nil)
		w.OptionalInt("log_end", p.LogEnd, p.Refused == nil)
		w.Size("bytes", p.Bytes)
		w.Size("shared_bytes", p.Shared)
		w.End()
		if p.Refused != nil {
			w.BeginChild("refused")
			w.String("reason", p.Refused.Error())
			w.End()
		}
	}
	w.Begin("summary")
	w.String("copy", b.to)
	w.Int("partitions", int64(len(made)))
	w.Int("refused", int64(refused))
	w.Size("bytes", bytes)
	w.Size("shared_bytes", shared)
	w.End()
	return refused
}
