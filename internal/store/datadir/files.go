package datadir

import (
	"errors"
	"io/fs"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/partition/logdir"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/vfs"
)

// What lives at the root of a data directory.
//
//	<topic>-<n>/                         a partition                            package log
//	<topic>-<n>.<topic id, hex>-delete/  a deleted partition on its way out     removed if the manifest says it is ours
//	*-delete/ *-stray/ *-future/         Kafka's pending changes                untouched
//
// Package layout has the other entries. Anything else is left alone.
const (
	// ManifestFile has the topics and their configuration.
	ManifestFile = logdir.ManifestName
	// LockFile is the lock file, which Kafka uses too.
	LockFile = logdir.StoreLockName
	// KeptSuffix ends the names of files that were set aside, and of copies of damaged ones.
	KeptSuffix = layout.KeptSuffix
	// futureSuffix ends Kafka's names of directories that a replica is being moved to.
	futureSuffix = "-future"
	// RootFileMax limits how much is read of a file at the root; it is enough for some million
	// partitions.
	RootFileMax = 64 << 20
)

// PartitionDir is what is known of the directory of a partition without opening its log.
type PartitionDir struct {
	Partition topic.Partition
	ID        checkpoint.TopicID // zero if it has none or it cannot be read
	Segments  bool               // it has a segment, or remains of one
	Unrelated bool               // it has no segment, but files that no partition has: it is something else with such a name
	Err       error              // why it could not be inspected, or nil

	entries *[]fs.DirEntry // as Look found them
}

// listPartitions returns the directories with names of partitions, and the partitions to which
// Kafka is moving a replica here, which have a log too.
func listPartitions(fsys vfs.FS, dir string, entries []fs.DirEntry) (found []PartitionDir, future []topic.Partition) {
	for _, e := range entries {
		if p, ok := ParseFuture(e.Name()); ok && e.IsDir() {
			future = append(future, p)
		}
		p, err := topic.ParseDir(e.Name())
		if err != nil {
			continue
		}
		isDir := e.IsDir()
		if e.Type()&fs.ModeSymlink != 0 {
			info, err := fsys.Stat(filepath.Join(dir, e.Name()))
			isDir = err == nil && info.IsDir()
		}
		if isDir {
			found = append(found, PartitionDir{Partition: p})
		}
	}
	return found, future
}

// ParseFuture parses <topic>-<n>.<unique>-future. Kafka shortens long names. Then p may be a
// wrong partition or none, and only shows that there is a log.
func ParseFuture(name string) (p topic.Partition, ok bool) {
	name, ok = strings.CutSuffix(name, futureSuffix)
	if dir, _, found := strings.CutLast(name, "."); ok && found {
		p, _ = topic.ParseDir(dir)
	}
	return p, ok
}

// Inspect reads what is in the directory. A partition.metadata that cannot be read counts as
// missing: the manifest has the topic id too, if it is known.
func (d *PartitionDir) Inspect(fsys vfs.FS, root string) error {
	path := filepath.Join(root, d.Partition.String())
	b, err := vfs.ReadFile(fsys, filepath.Join(path, checkpoint.PartitionMetadataFile), RootFileMax)
	switch {
	case err == nil:
		if m, err := checkpoint.ReadPartitionMetadata(b); err == nil {
			d.ID = m.TopicID
		}
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, vfs.ErrTooLarge), errors.Is(err, syscall.EISDIR):
	default:
		return err
	}
	return d.Look(fsys, path)
}

// Look determines from its files what a directory with the name of a partition is. Without
// segments it is what an unfinished creation left, or something else: kafka-1 may be a log
// directory.
func (d *PartitionDir) Look(fsys vfs.FS, path string) error {
	entries, err := fsys.ReadDir(path)
	if err != nil {
		return err
	}
	d.Segments, d.Unrelated, d.entries = false, false, &entries
	for _, e := range entries {
		n, ok := segment.ParseName(e.Name())
		// The .log file is created first: a directory that has an index or a snapshot but no
		// .log has lost it.
		d.Segments = d.Segments || ok && !e.IsDir() && (n.Suffix == segment.SuffixNone || n.Kind == segment.KindLog && n.Suffix == segment.SuffixSwap)
		known := ok || IsPartitionFile(strings.TrimSuffix(e.Name(), layout.TempSuffix)) || layout.Partition.Find(e.Name()).Form != 0 || e.Name() == "lost+found"
		d.Unrelated = d.Unrelated || !known
	}
	d.Unrelated = d.Unrelated && !d.Segments
	return nil
}

// offsetDigits is the number of digits of the offset in the name of a segment file.
const offsetDigits = 20

// IsPartitionFile reports whether a file of that name is found in directories of partitions
// only.
func IsPartitionFile(name string) bool {
	_, ok := segment.ParseName(name)
	ok = ok && strings.IndexByte(name, '.') == offsetDigits // others, such as 20260101.log, may belong to other programs
	return ok || layout.Partition.Has(name)
}

// RemoveFile removes a file of the data directory durably, if there is one.
func RemoveFile(fsys vfs.FS, path string) error {
	if err := fsys.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return fsys.SyncDir(filepath.Dir(path))
}
