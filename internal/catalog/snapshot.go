package catalog

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/oncelog/oncelog/internal/checkpoint"
	"github.com/oncelog/oncelog/internal/datadir"
	"github.com/oncelog/oncelog/internal/leaderepoch"
	"github.com/oncelog/oncelog/internal/segment"
	"github.com/oncelog/oncelog/internal/topic"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/log/storage"
)

// PartialSuffix ends the name of the directory that a snapshot is written to. It is renamed
// when the snapshot is complete and durable.
const PartialSuffix = ".partial"

// ErrSnapshotTarget: a snapshot cannot be written to the requested directory. The text has the
// reason, and what to do.
var ErrSnapshotTarget = errors.New("catalog: no place for a snapshot")

// SnapshotPartition is a partition of a snapshot.
type SnapshotPartition struct {
	topic.Partition
	LogStart, LogEnd int64
	Bytes            int64 // of its segments
	Shared           int64 // of these, in files that it shares with the original
	// Refused is the reason why the store does not serve the partition, or nil. Its files are
	// copied as they are, and the copy is refused too.
	Refused error
}

// Snapshot copies the store, while it is in use, into a new directory. The copy has all
// partitions as readers saw them at one instant, and is closed cleanly. See
// oncelog.Store.Snapshot.
func (c *Catalog) Snapshot(ctx context.Context, dir string) ([]SnapshotPartition, error) {
	var made *snapshot
	if err := c.finish(ctx, func() (err error) {
		made, err = c.snapshot(ctx, dir)
		return err
	}); err != nil {
		return nil, err
	}
	return made.partitions, nil
}

func (c *Catalog) snapshot(ctx context.Context, dir string) (*snapshot, error) {
	s := &snapshot{c: c, fs: c.o.Log.FS} // not c.fs: the reserve is only for operations that free space
	return s, s.run(c.dir, dir, func() error { return s.write(ctx) })
}

// WriteCopy makes a new directory as Snapshot does, for a store that is elsewhere. write fills the
// locked directory partial.
func WriteCopy(fsys vfs.FS, dir string, write func(partial string, lock *datadir.Lock) error) error {
	s := &snapshot{fs: fsys, mode: 0o755}
	return s.run("a node", dir, func() error { return write(s.partial, s.lock) })
}

// run reserves a directory, lets write fill it, and gives it its name.
func (s *snapshot) run(from, dir string, write func() error) error {
	target, err := vfs.Resolve(s.fs, dir)
	if err == nil && dir == "" { // it would be the working directory
		err = errors.New("its name is empty")
	}
	if err != nil {
		return fmt.Errorf("copy %s to %s: %w: %w; name a new directory", from, dir, ErrSnapshotTarget, err)
	}
	s.dir, s.partial = target, target+PartialSuffix
	err = s.reserve()
	if err == nil {
		err = write()
		if err == nil {
			err = s.publish()
		}
		if err != nil {
			err = errors.Join(err, s.discard())
		}
	}
	if err != nil {
		advice := ""
		if !errors.Is(err, log.ErrNoSpace) {
			err = segment.NoSpace(err)
		}
		if errors.Is(err, log.ErrNoSpace) {
			advice = fmt.Sprintf("; the device of %s is full: make room, or copy to another one", s.dir)
		}
		return fmt.Errorf("copy %s to %s: %w%s", from, s.dir, err, advice)
	}
	return nil
}

// snapshot is the state of one call of Snapshot.
type snapshot struct {
	c            *Catalog // nil in WriteCopy
	fs           vfs.FS   // of the directory and the copy
	dir, partial string
	lock         *datadir.Lock // on partial
	replaced     bool          // dir existed, and was empty
	mode         fs.FileMode   // of dir if it existed, otherwise of the data directory

	manifest   *datadir.Manifest // of the copy
	epochs     leaderepoch.Table // of the copy
	members    []*partition
	copies     []*log.Copy  // of members; nil for those that are not served
	recorded   []log.Points // of members
	cleaned    []byte       // the cleaner's checkpoint at the cut; nil: there is none
	durable    bool         // recorded is durable, so that recovery would start from it
	partitions []SnapshotPartition
	points     []log.Points // of partitions
}

// checkSource takes the mode of the data directory, and refuses a target inside of it.
func (s *snapshot) checkSource() error {
	if s.c == nil {
		return nil
	}
	source, err := vfs.Resolve(s.fs, s.c.dir)
	if err != nil {
		return err
	}
	if inside, err := filepath.Rel(source, s.dir); err == nil && inside != ".." && !strings.HasPrefix(inside, ".."+string(filepath.Separator)) {
		return fmt.Errorf("%w: it would lie in the data directory itself; name a directory elsewhere", ErrSnapshotTarget)
	}
	return s.takeMode(source)
}

// reserve creates the directory that the copy is written to, and locks it.
func (s *snapshot) reserve() error {
	fsys := s.fs
	if err := s.checkSource(); err != nil {
		return err
	}
	entries, err := fsys.ReadDir(s.dir)
	switch {
	case err == nil && len(entries) > 0:
		return fmt.Errorf("%w: the directory is not empty; name a new one", ErrSnapshotTarget)
	case err == nil:
		if err := s.takeMode(s.dir); err != nil {
			return err
		}
		if err := fsys.Remove(s.dir); err != nil { // this also shows whether it can be replaced
			return fmt.Errorf("%w: %w; name a new directory", ErrSnapshotTarget, err)
		}
		s.replaced = true
	case !errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%w: %w; name a new directory", ErrSnapshotTarget, err)
	}
	err = fsys.Mkdir(s.partial, s.mode)
	switch made := err == nil; {
	case made || errors.Is(err, fs.ErrExist):
		err = s.take(made)
	case errors.Is(err, fs.ErrNotExist):
		err = fmt.Errorf("%w: %w; make its parent directory first", ErrSnapshotTarget, err)
	}
	if err != nil {
		return errors.Join(err, s.restore())
	}
	return nil
}

// take locks the directory that the copy is written to. If several snapshots have the same
// target, the first one that locks it continues, whichever created it.
func (s *snapshot) take(made bool) error {
	lock, err := datadir.LockDir(s.fs, s.partial)
	if errors.Is(err, vfs.ErrLocked) {
		return fmt.Errorf("%w: another snapshot is being written there: %w", ErrSnapshotTarget, err)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return s.overtaken(err)
	}
	if err != nil && made {
		return errors.Join(err, removeTree(s.fs, s.partial))
	}
	if err != nil {
		return err
	}
	if !made {
		entries, err := s.fs.ReadDir(s.partial)
		if err == nil && slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() != datadir.LockFile }) {
			err = fmt.Errorf("%w: %s is there, left by a snapshot that was killed; it is incomplete: remove it", ErrSnapshotTarget, s.partial)
		}
		if err != nil {
			return errors.Join(err, lock.Undo())
		}
	}
	s.lock = lock
	return nil
}

// overtaken returns the error of a snapshot whose target has the copy of another one.
func (s *snapshot) overtaken(err error) error {
	return fmt.Errorf("%w: another snapshot was written there meanwhile: %w; name a new directory", ErrSnapshotTarget, err)
}

// restore creates the empty directory again that reserve removed.
func (s *snapshot) restore() error {
	if !s.replaced {
		return nil
	}
	return s.fs.Mkdir(s.dir, s.mode)
}

// takeMode sets the permissions of the copy to those of a directory.
func (s *snapshot) takeMode(dir string) error {
	info, err := s.fs.Stat(dir)
	if err == nil {
		s.mode = info.Mode().Perm() | 0o700 // the copy must be writable
	}
	return err
}

// discard removes what a failed snapshot has written.
func (s *snapshot) discard() error {
	var err error
	if s.lock != nil {
		err = s.lock.Release()
	}
	if err = errors.Join(err, removeTree(s.fs, s.partial), s.restore()); err != nil {
		return fmt.Errorf("remove %s: %w", s.partial, err)
	}
	return nil
}

// publish renames the complete copy to its target.
func (s *snapshot) publish() error {
	err := s.lock.Release()
	s.lock = nil
	if err == nil {
		err = s.fs.Rename(s.partial, s.dir)
	}
	if errors.Is(err, fs.ErrExist) {
		return s.overtaken(err)
	}
	if err != nil {
		return err
	}
	s.replaced = false
	if err = s.fs.SyncDir(filepath.Dir(s.dir)); err != nil {
		s.partial = s.dir // a crash may undo the rename, so the copy is removed
	}
	return err
}

// write writes the copy.
func (s *snapshot) write(ctx context.Context) error {
	if err := s.cut(ctx); err != nil {
		return err
	}
	if err := s.copyPartitions(ctx); err != nil {
		return err
	}
	return s.writeRoot(ctx)
}

// cut decides what the copy has. No topic is created, changed or deleted during that:
// otherwise the copy might have something that depends on records of a topic that it does not
// have.
func (s *snapshot) cut(ctx context.Context) error {
	c := s.c
	if err := c.lockAtInstant(ctx); err != nil {
		return err
	}
	defer c.changeMu.Unlock()
	if c.closed.Load() {
		return log.ErrClosed
	}
	s.members = slices.DeleteFunc(c.all(), func(p *partition) bool { return p.missing })
	s.manifest = c.copiedManifest()
	s.epochs = c.copiedEpochs(s.manifest, s.members)
	for _, p := range s.members {
		s.recorded = append(s.recorded, c.checkpoints.Get(p.Partition))
	}
	// For example on a full device the points cannot be written now. Then no files are shared.
	s.durable = c.o.ReadOnly || c.checkpoints.Write(ctx, false) == nil
	s.cleaned = c.checkpoints.Content(checkpoint.CleanerFile)
	var begun []*log.Copy
	s.copies = make([]*log.Copy, len(s.members))
	for i, p := range s.members {
		if p.log != nil {
			s.copies[i] = own(p.log).BeginCopy()
			begun = append(begun, s.copies[i])
		}
	}
	log.CutCopies(begun)
	return nil
}

// copyPartitions copies the partitions in parallel. The first error ends all copies.
func (s *snapshot) copyPartitions(ctx context.Context) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	copied := make([]SnapshotPartition, len(s.members))
	points := make([]log.Points, len(s.members))
	deleted := make([]bool, len(s.members))
	bar := s.c.progress("copy", len(s.members))
	_ = inParallel(len(s.members), s.c.o.Parallelism, func(i int) (err error) {
		defer bar.step()
		if s.copies[i] != nil {
			defer s.copies[i].End()
		}
		if ctx.Err() != nil {
			return nil
		}
		copied[i], points[i], err = s.copyPartition(ctx, i)
		if deleted[i] = err != nil && !s.c.has(s.members[i].Topic, s.manifest); err != nil && !deleted[i] {
			fail(err)
		}
		return nil
	})
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	for i, p := range s.members {
		if deleted[i] {
			s.manifest = s.manifest.Omitting(p.Topic)
		}
	}
	for i, p := range s.members {
		if _, kept := s.manifest.Find(p.Topic); kept {
			s.partitions, s.points = append(s.partitions, copied[i]), append(s.points, points[i])
		} else if err := removeTree(s.fs, filepath.Join(s.partial, p.String())); err != nil {
			return err
		}
	}
	return nil
}

// copyPartition copies one partition.
func (s *snapshot) copyPartition(ctx context.Context, i int) (SnapshotPartition, log.Points, error) {
	p := s.members[i]
	from, to := filepath.Join(s.c.dir, p.String()), filepath.Join(s.partial, p.String())
	made := SnapshotPartition{Partition: p.Partition, Refused: p.err}
	if p.log == nil {
		s.c.event(Event{Kind: storage.EventPartitionRefused, Partition: p.Partition, Err: fmt.Errorf("copied as it is: %w", p.err)})
		bytes, err := copyTree(ctx, s.fs, from, to)
		made.Bytes = bytes
		return made, s.recorded[i], err
	}
	if err := s.fs.Mkdir(to, 0o755); err != nil {
		return made, log.Points{}, err
	}
	if err := copyMetadata(s.fs, from, to); err != nil {
		return made, log.Points{}, err
	}
	o := log.CopyOptions{FS: s.fs, Dir: to}
	if s.durable {
		o.Recorded = s.recorded[i].RecoveryPoint
	}
	copied, err := s.copies[i].Write(ctx, o)
	made.LogStart, made.LogEnd = copied.Points.LogStart, copied.Points.RecoveryPoint
	made.Bytes, made.Shared = copied.Bytes, copied.Shared
	return made, copied.Points, err
}
