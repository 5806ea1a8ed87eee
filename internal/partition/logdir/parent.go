package logdir

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/oncelog/oncelog/internal/basics/text"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/vfs"
)

// Names of the files at the root of a data directory that concern a log on its own.
const (
	ManifestName  = layout.Manifest
	NodeName      = layout.Node
	StoreLockName = layout.Lock
)

// checkpointBytesMax is enough for the checkpoint files of some million partitions.
const checkpointBytesMax = 64 << 20

// Parent is a data directory, of a store or of Kafka, that has the directory of a log as one of its partitions.
type Parent struct {
	fs        vfs.FS
	path      string
	partition topic.Partition

	IsStore bool // A store has used it, and not only Kafka.
}

// FindParent returns the data directory of which dir is a partition, or nil. dir need not exist.
func FindParent(fsys vfs.FS, dir string) (*Parent, error) {
	p, err := parentAt(fsys, filepath.Clean(dir))
	if p != nil || err != nil {
		return p, err
	}
	resolved, err := vfs.Resolve(fsys, dir)
	if err != nil || resolved == filepath.Clean(dir) {
		return nil, err
	}
	return parentAt(fsys, resolved)
}

func parentAt(fsys vfs.FS, dir string) (*Parent, error) {
	partition, err := topic.ParseDir(filepath.Base(dir))
	if err != nil {
		return nil, nil // No store uses a directory of this name.
	}
	p := &Parent{fs: fsys, path: filepath.Dir(dir), partition: partition}
	for _, name := range []string{ManifestName, NodeName, checkpoint.MetaFile} {
		found, err := p.has(name)
		if err != nil {
			return nil, err
		}
		if found {
			p.IsStore = name != checkpoint.MetaFile
			return p, nil
		}
	}
	return nil, nil
}

func (p *Parent) has(name string) (bool, error) {
	return exists(p.fs, filepath.Join(p.path, name))
}

// CheckStopped returns an error that wraps vfs.ErrLocked if a store or Kafka is running in the data directory.
func (p *Parent) CheckStopped() error {
	err := tryLock(p.fs, filepath.Join(p.path, StoreLockName))
	if errors.Is(err, vfs.ErrLocked) {
		return fmt.Errorf("it is a partition of the data directory %s, which is in use: %w", p.path, err)
	}
	return err
}

// CheckComplete returns an error if the partition must not be written without its store, even though that
// store has stopped.
func (p *Parent) CheckComplete() error {
	if !p.IsStore {
		return nil
	}
	isNode, err := p.has(NodeName)
	if err != nil {
		return err
	}
	if isNode {
		return fmt.Errorf("it is a partition of the cluster node in %s, and only the cluster may change it: open it read-only", p.path)
	}
	isClean, err := p.has(checkpoint.CleanShutdownFile)
	if err != nil || isClean {
		return err
	}
	return fmt.Errorf("it is a partition of the store in %s, which was not closed and may have records of it in its journal: "+
		"run \"oncelog recover\" on that store first", p.path)
}

// Points returns what the checkpoint files of the data directory have of the partition. As in a store, a file
// that is missing or damaged has no entries, and log starts that contradict their checksum are an error.
func (p *Parent) Points() (points storage.Points, err error) {
	points.LogStart, points.Listed, err = p.offsetIn(checkpoint.LogStartFile)
	if err == nil {
		points.RecoveryPoint, _, err = p.offsetIn(checkpoint.RecoveryPointFile)
	}
	if err == nil {
		points.HighWatermark, _, err = p.offsetIn(checkpoint.HighWatermarkFile)
	}
	return points, err
}

func (p *Parent) offsetIn(name string) (offset int64, found bool, err error) {
	content, err := vfs.ReadFile(p.fs, filepath.Join(p.path, name), checkpointBytesMax)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, false, nil
	}
	if err != nil {
		return 0, false, err
	}
	entries, err := checkpoint.ReadOffsets(content)
	if name == checkpoint.LogStartFile && errors.Is(err, checkpoint.ErrChecksum) {
		return 0, false, fmt.Errorf("%w: %s: %w; run 'oncelog repair %s'", storage.ErrCorrupt, name, err, text.ShellWord(p.path))
	}
	if err != nil {
		return 0, false, nil
	}
	for _, e := range entries {
		if e.Partition == p.partition {
			offset = e.Offset
			found = true
		}
	}
	return offset, found, nil
}
