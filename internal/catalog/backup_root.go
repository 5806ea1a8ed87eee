package catalog

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/oncelog/oncelog/internal/checkpoint"
	"github.com/oncelog/oncelog/internal/datadir"
	"github.com/oncelog/oncelog/internal/leaderepoch"
	"github.com/oncelog/oncelog/internal/topic"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/wal"
	"github.com/oncelog/oncelog/log"
)

// writtenAnew lists the files at the root that are not copied: the copy gets its own.
var writtenAnew = []string{
	datadir.ManifestFile, datadir.LockFile, checkpoint.CleanShutdownFile, checkpoint.RecoveryPointFile, checkpoint.LogStartFile, checkpoint.HighWatermarkFile,
	wal.JournalFile, wal.RescueFile, wal.BufferFile, ReserveFile, leaderepoch.File,
	datadir.AppliedFile, datadir.NodeFile, VerifiedFile, checkpoint.CleanerFile,
}

// writeRoot writes the files at the root, the clean mark last.
func (s *snapshot) writeRoot(ctx context.Context) error {
	c, fsys := s.c, s.fs
	checkpoints := &datadir.Checkpoints{FS: fsys, Dir: s.partial, Points: map[topic.Partition]log.Points{}}
	if err := s.copyForeign(ctx, checkpoints); err != nil {
		return err
	}
	if s.cleaned != nil {
		if err := vfs.WriteTemp(fsys, filepath.Join(s.partial, checkpoint.CleanerFile), s.cleaned); err != nil {
			return err
		}
	}
	refused := false
	for i, p := range s.partitions {
		checkpoints.Add(p.Partition, s.points[i])
		refused = refused || p.Refused != nil
	}
	if refused {
		if err := s.copyRescue(); err != nil {
			return err
		}
	}
	if err := checkpoints.Write(ctx, true); err != nil {
		return err
	}
	if err := s.epochs.Write(fsys, s.partial); err != nil {
		return err
	}
	arrival, err := c.arrived() // the copy of a Kafka node can be taken over like the original
	if err != nil {
		return err
	}
	b, err := s.manifest.WithProperties(arrival).Encode(nil)
	if err != nil {
		return err
	}
	if err := vfs.Replace(s.manifest.FS(fsys), filepath.Join(s.partial, datadir.ManifestFile), b); err != nil || refused || c.unseen {
		return err
	}
	mark := checkpoint.CleanShutdown{BrokerEpoch: c.found.BrokerEpoch}
	return vfs.Replace(fsys, filepath.Join(s.partial, checkpoint.CleanShutdownFile), checkpoint.AppendCleanShutdown(nil, mark))
}

// copyForeign copies the files of Kafka at the root, which do not change while the store is
// open: the identity of the node, its metadata log, unfinished moves of replicas. It adds the
// points of the latter to the checkpoints of the copy.
func (s *snapshot) copyForeign(ctx context.Context, checkpoints *datadir.Checkpoints) error {
	entries, err := s.fs.ReadDir(s.c.dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		name := e.Name()
		from, to := filepath.Join(s.c.dir, name), filepath.Join(s.partial, name)
		p, future := datadir.ParseFuture(name)
		switch {
		case e.IsDir() && (future || name == (topic.Partition{Topic: topic.ClusterMetadata}).String()):
			_, err = copyTree(ctx, datadir.Copying(s.fs, from), from, to)
		case e.Type().IsRegular() && !slices.Contains(writtenAnew, name) && !strings.HasSuffix(name, ".tmp") && !strings.HasSuffix(name, ".kept"):
			err = vfs.Copy(datadir.Copying(s.fs, from), from, to)
		}
		if err != nil {
			return err
		}
		if future {
			checkpoints.Add(p, s.c.checkpoints.Get(p))
		}
	}
	return nil
}

// copyRescue copies the rescue file, for partitions that are not served.
func (s *snapshot) copyRescue() error {
	s.c.freeMu.Lock()
	defer s.c.freeMu.Unlock()
	err := vfs.Copy(s.fs, filepath.Join(s.c.dir, wal.RescueFile), filepath.Join(s.partial, wal.RescueFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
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
