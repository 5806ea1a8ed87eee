package catalog

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// isCopied reports whether the backup of an open store copies a file at the root as it is. That includes the files of
// other programs.
func isCopied(name string) bool {
	way := layout.Root.Find(name).Backup
	return way != layout.Written && way != layout.Omitted && !strings.HasSuffix(name, layout.TempSuffix)
}

// writeRoot writes the files at the root, the clean mark last.
func (b *backup) writeRoot(ctx context.Context) error {
	c, fsys := b.c, b.fs
	checkpoints := &datadir.Checkpoints{FS: fsys, Dir: b.partial, Points: map[topic.Partition]log.Points{}}
	if err := b.copyForeign(ctx, checkpoints); err != nil {
		return err
	}
	if b.cleaned != nil {
		if err := vfs.WriteTemp(fsys, filepath.Join(b.partial, checkpoint.CleanerFile), b.cleaned); err != nil {
			return err
		}
	}
	refused := false
	for i, p := range b.partitions {
		checkpoints.Add(p.Partition, b.points[i])
		refused = refused || p.Refused != nil
	}
	if refused {
		if err := b.writeRefused(); err != nil {
			return err
		}
	}
	if err := checkpoints.Write(ctx, true); err != nil {
		return err
	}
	if err := b.epochs.Write(fsys, b.partial); err != nil {
		return err
	}
	arrival, err := c.arrived() // the copy of a Kafka node can be taken over like the original
	if err != nil {
		return err
	}
	text, err := b.manifest.WithProperties(arrival).Encode(nil)
	if err != nil {
		return err
	}
	err = vfs.Replace(b.manifest.FS(fsys), filepath.Join(b.partial, datadir.ManifestFile), text)
	if err != nil || refused || c.unseen {
		return err
	}
	return writeCleanMark(fsys, b.partial, &c.found)
}

// copyForeign copies the files of Kafka at the root, which do not change while the store is
// open: the identity of the node, its metadata log, unfinished moves of replicas. It adds the
// points of the latter to the checkpoints of the copy.
func (b *backup) copyForeign(ctx context.Context, checkpoints *datadir.Checkpoints) error {
	entries, err := b.fs.ReadDir(b.c.dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		name := e.Name()
		from, to := filepath.Join(b.c.dir, name), filepath.Join(b.partial, name)
		p, future := datadir.ParseFuture(name)
		switch {
		case e.IsDir() && (future || layout.Root.Find(name).Backup == layout.Copied):
			_, err = copyTree(ctx, datadir.Copying(b.fs, from), from, to)
		case e.Type().IsRegular() && isCopied(name):
			err = vfs.Copy(datadir.Copying(b.fs, from), from, to)
		}
		if err != nil {
			return err
		}
		if future {
			checkpoints.Add(p, b.c.checkpoints.Get(p))
		}
	}
	return nil
}

// cutRefused notes how the partitions that are not served were left, and what they have outside of their
// segments. The caller holds changeMu.
func (b *backup) cutRefused() (err error) {
	c := b.c
	refused := slices.DeleteFunc(slices.Clone(b.members), func(p *partition) bool { return p.log != nil })
	b.left = c.found // a read-only store has given up no evidence
	if !c.o.ReadOnly && len(refused) > 0 {
		// The rescue file has what they had in the journal. The mapped file keeps the appends of a
		// partition that failed while the store was open.
		reopened := slices.ContainsFunc(refused, func(p *partition) bool { return p.visible > 0 })
		ld := loader{c: c}
		ld.recovery, err = wal.ReadRecovery(b.fs, c.dir, wal.State{Mapped: reopened && c.backing.state().Mapped}, true)
		b.left = ld.dir()
	}
	b.left.Checkpoints, b.stops = c.checkpoints, datadir.NewRefusals()
	for _, p := range refused {
		m := b.manifest.StoredPartition(p.Partition)
		b.stops.Put(m, b.left.Stop(m))
	}
	return err
}

// writeRefused writes the files with which the copy refuses the same partitions as the store, and has
// their newest records once they are repaired.
func (b *backup) writeRefused() error {
	var rescue wal.Rescue
	for _, p := range b.partitions {
		if m := b.manifest.StoredPartition(p.Partition); p.Refused != nil && b.left.Recovery != nil {
			rescue.Add(b.left.Recovery, m.Key(), b.left.Lacks(m) != nil)
		}
	}
	return errors.Join(rescue.Write(b.fs, b.partial), b.stops.Write(b.fs, b.partial))
}

// copyMetadata copies the file with the topic id of a partition, if there is one.
func copyMetadata(fsys vfs.FS, from, to string) error {
	b, err := vfs.ReadFile(fsys, filepath.Join(from, checkpoint.PartitionMetadataFile), datadir.RootFileMax)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return vfs.WriteTemp(fsys, filepath.Join(to, checkpoint.PartitionMetadataFile), b)
}

// copyTree copies a directory as it is, and returns the size. The copy is durable, except for
// its own name.
func copyTree(ctx context.Context, fsys vfs.FS, from, to string) (bytes int64, err error) {
	entries, err := fsys.ReadDir(from)
	if err == nil {
		err = fsys.Mkdir(to, 0o755)
	}
	for _, e := range entries {
		if err = errors.Join(err, ctx.Err()); err != nil {
			break
		}
		old, name, n := filepath.Join(from, e.Name()), filepath.Join(to, e.Name()), int64(0)
		if e.IsDir() {
			n, err = copyTree(ctx, fsys, old, name)
		} else if err = vfs.Copy(fsys, old, name); err == nil {
			var info fs.FileInfo
			if info, err = fsys.Stat(name); err == nil {
				n = info.Size()
			}
		}
		bytes += n
	}
	if err == nil {
		err = fsys.SyncDir(to)
	}
	return bytes, err
}
