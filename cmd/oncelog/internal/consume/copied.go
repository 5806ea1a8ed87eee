package consume

import (
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/offline"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/vfs"
)

// partitionFS shows the directory of one partition as a log directory with only this partition,
// whatever its name. It is read-only, and as safe for concurrent use as the FS it wraps.
type partitionFS struct {
	vfs.FS
	dir       string // absolute
	partition topic.Partition
}

// path returns the real path of a file in that log directory.
func (f *partitionFS) path(op, name string) (string, error) {
	rest, inside := strings.CutPrefix(filepath.Clean(name), f.dir)
	if !inside || rest == "" {
		return name, nil
	}
	rest, found := strings.CutPrefix(rest, string(filepath.Separator)+f.partition.String())
	if !found || rest != "" && rest[0] != filepath.Separator {
		return "", &fs.PathError{Op: op, Path: name, Err: fs.ErrNotExist}
	}
	return f.dir + rest, nil
}

func (f *partitionFS) Open(name string) (vfs.File, error) {
	path, err := f.path("open", name)
	if err != nil {
		return nil, err
	}
	return f.FS.Open(path)
}

func (f *partitionFS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	path, err := f.path("open", name)
	if err != nil {
		return nil, err
	}
	return f.FS.OpenFile(path, flag, perm)
}

func (f *partitionFS) Stat(name string) (fs.FileInfo, error) {
	path, err := f.path("stat", name)
	if err != nil {
		return nil, err
	}
	return f.FS.Stat(path)
}

func (f *partitionFS) ReadDir(name string) ([]fs.DirEntry, error) {
	path, err := f.path("readdir", name)
	if err != nil {
		return nil, err
	}
	if filepath.Clean(name) != f.dir {
		return f.FS.ReadDir(path)
	}
	info, err := f.FS.Stat(path)
	if err != nil {
		return nil, err
	}
	return []fs.DirEntry{renamedEntry{fs.FileInfoToDirEntry(info), f.partition.String()}}, nil
}

type renamedEntry struct {
	fs.DirEntry
	name string
}

func (e renamedEntry) Name() string { return e.name }

// choosePartition makes the source read the directory of a single partition, if that is what
// the only directory contains. Then the topic is optional.
func (s *source) choosePartition() error {
	if len(s.dirs) != 1 || len(s.topics) > 1 {
		return nil
	}
	c, err := offline.ListContents(s.fs, s.dirs[0])
	if err != nil || !c.IsPartition() {
		return nil // opening it returns the reason
	}
	dir, err := vfs.Resolve(s.fs, s.dirs[0])
	if err != nil {
		return ui.Unreadable(s.dirs[0], err)
	}
	tp, err := topic.ParseDir(filepath.Base(dir))
	if above, e := offline.ListContents(s.fs, filepath.Dir(dir)); err == nil && e == nil && above.RootFiles {
		return nil // the log directory has more information about it
	}
	if err != nil {
		tp = topic.Partition{Topic: "partition"}
		if name := filepath.Base(dir); topic.CheckName(name) == nil {
			tp.Topic = name
		}
	}
	if len(s.topics) == 1 {
		tp.Topic = s.topics[0]
	}
	if s.index != allPartitions {
		tp.Index = s.index
	}
	s.topics, s.dirs, s.fs = []string{tp.Topic}, []string{dir}, &partitionFS{FS: s.fs, dir: dir, partition: tp}
	return nil
}
