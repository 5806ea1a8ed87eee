package catalog

import (
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/oncelog/oncelog/internal/checkpoint"
	"github.com/oncelog/oncelog/internal/segment"
	"github.com/oncelog/oncelog/internal/topic"
	"github.com/oncelog/oncelog/internal/vfs"
)

// What lives at the root of a data directory.
//
//	<topic>-<n>/                         a partition                            package log
//	<topic>-<n>.<topic id, hex>-delete/  a deleted partition on its way out     removed if the manifest says it is ours
//	*-delete/ *-stray/ *-future/         Kafka's pending changes                untouched
//	__cluster_metadata-0/                Kafka's metadata log                   untouched
//	.lock                                lock of the running process            held while open
//	.kafka_cleanshutdown                 mark of a clean stop                   removed by Open, written last by Close
//	recovery-point-offset-checkpoint     offsets below are on the device        read, written
//	log-start-offset-checkpoint          log start of partitions above 0        read, written
//	replication-offset-checkpoint        high watermarks                        read, written
//	cleaner-offset-checkpoint            first offsets not compacted            kept; lines of deleted topics go
//	meta.properties                      identity of a Kafka node               untouched
//	bootstrap.checkpoint                 Kafka's                                untouched
//	oncelog.manifest                     our topics and stored configuration    read, written
//	oncelog.reserve                      room for what frees a full device      there while open
//	oncelog.boot                         the boot of an opening at level os     read, written
//	oncelog.clock                        when the directory was in use          read, written
//	oncelog.epochs                       leader epochs that began after a loss  package leaderepoch
//
// Anything else is left alone.
const (
	// ManifestFile has the topics and their configuration.
	ManifestFile = "oncelog.manifest"
	// LockFile is the lock file, which Kafka uses too.
	LockFile = ".lock"
	// deletedSuffix ends Kafka's names of directories that will be removed.
	deletedSuffix = "-delete"
	// futureSuffix ends Kafka's names of directories that a replica is being moved to.
	futureSuffix = "-future"
	// dirNameMax is the greatest length of a directory's name.
	dirNameMax = 255
	// rootFileMax limits how much is read of a file at the root; it is enough for some million
	// partitions.
	rootFileMax = 64 << 20
)

// deletedName returns the name, in Kafka's form, that the directory of a deleted partition has
// until it is removed. With the topic id in it no other topic can have that name, so the
// manifest suffices to recognise it.
func deletedName(p topic.Partition, id checkpoint.TopicID) string {
	suffix := fmt.Sprintf("-%d.%s%s", p.Index, hex.EncodeToString(id[:]), deletedSuffix)
	return p.Topic[:min(len(p.Topic), dirNameMax-len(suffix))] + suffix
}

// directory is what is known of the directory of a partition without opening its log.
type directory struct {
	partition topic.Partition
	id        checkpoint.TopicID // zero if it has none or it cannot be read
	segments  bool               // it has a segment, or remains of one
	unrelated bool               // it has no segment, but files that no partition has: it is something else with such a name
	err       error              // why it could not be inspected, or nil
}

// listPartitions returns the directories with names of partitions, and the partitions to which
// Kafka is moving a replica here, which have a log too.
func listPartitions(fsys vfs.FS, dir string) (found []directory, future []topic.Partition, err error) {
	entries, err := fsys.ReadDir(dir)
	if err != nil {
		return nil, nil, err
	}
	for _, e := range entries {
		if p, ok := parseFuture(e.Name()); ok && e.IsDir() {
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
			found = append(found, directory{partition: p})
		}
	}
	return found, future, nil
}

// parseFuture parses <topic>-<n>.<unique>-future. Kafka shortens long names. Then p may be a
// wrong partition or none, and only shows that there is a log.
func parseFuture(name string) (p topic.Partition, ok bool) {
	name, ok = strings.CutSuffix(name, futureSuffix)
	if i := strings.LastIndexByte(name, '.'); ok && i > 0 {
		p, _ = topic.ParseDir(name[:i])
	}
	return p, ok
}

// inspect reads what is in the directory. A partition.metadata that cannot be read counts as
// missing: the manifest has the topic id too, if it is known.
func (d *directory) inspect(fsys vfs.FS, root string) error {
	path := filepath.Join(root, d.partition.String())
	b, err := vfs.ReadFile(fsys, filepath.Join(path, checkpoint.PartitionMetadataFile), rootFileMax)
	switch {
	case err == nil:
		if m, err := checkpoint.ReadPartitionMetadata(b); err == nil {
			d.id = m.TopicID
		}
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, vfs.ErrTooLarge), errors.Is(err, syscall.EISDIR):
	default:
		return err
	}
	return d.look(fsys, path)
}

// look determines from its files what a directory with the name of a partition is. Without
// segments it is what an unfinished creation left, or something else: kafka-1 may be a log
// directory.
func (d *directory) look(fsys vfs.FS, path string) error {
	entries, err := fsys.ReadDir(path)
	if err != nil {
		return err
	}
	d.segments, d.unrelated = false, false
	for _, e := range entries {
		n, ok := segment.ParseName(e.Name())
		// The .log file is created first: a directory that has an index or a snapshot but no
		// .log has lost it.
		d.segments = d.segments || ok && !e.IsDir() && (n.Suffix == segment.SuffixNone || n.Kind == segment.KindLog && n.Suffix == segment.SuffixSwap)
		known := ok || isPartitionFile(strings.TrimSuffix(e.Name(), ".tmp")) || e.Name() == segment.PreparedName || strings.HasSuffix(e.Name(), ".cut") || e.Name() == "lost+found"
		d.unrelated = d.unrelated || !known
	}
	d.unrelated = d.unrelated && !d.segments
	return nil
}

// removeTree removes a directory with everything in it. It ignores what is gone already.
func removeTree(fsys vfs.FS, dir string) error {
	entries, err := fsys.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		if e.IsDir() {
			err = removeTree(fsys, path)
		} else {
			err = fsys.Remove(path)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if err := fsys.Remove(dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
