package follow

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/vfs"
)

// Tries limits how often a log directory is opened again because another process changes it
// meanwhile.
const Tries = 20

// Open calls open for each directory with the file system to open it from, and returns how the
// files looked before. whole returns the offsets up to which the partitions of a directory were
// found whole the last time. open is called again as by WhileStable. An error ends Open only if
// the directory is not opened: otherwise it is that of a partition.
func (f Files) Open(whole func(dir string) map[topic.Partition]int64, open func(dir string, fsys vfs.FS) (opened bool, err error)) (Sighting, error) {
	seen, begun := f.look(), time.Now()
	for _, dir := range f.Dirs {
		opened := false
		err := WhileStable(f.FS, dir, func() (err error) {
			opened, err = open(dir, checked(f.FS, dir, whole(dir)))
			return err
		})
		if !opened {
			return seen, err
		}
	}
	seen.took = time.Since(begun)
	return seen, nil
}

// WhileStable calls open, and calls it again if it fails while another process starts or
// stops in the directory.
func WhileStable(fsys vfs.FS, dir string, open func() error) error {
	for try := 1; ; try++ {
		clean := HasCleanMark(fsys, dir)
		err := open()
		if err == nil || try == Tries || clean == HasCleanMark(fsys, dir) {
			return err
		}
	}
}

// HasCleanMark reports whether the directory has the mark of a clean stop. It is removed
// before anything is written.
func HasCleanMark(fsys vfs.FS, dir string) bool {
	_, err := fsys.Stat(filepath.Join(dir, checkpoint.CleanShutdownFile))
	return err == nil
}

// Some returns a file system that shows a log directory with some of its partitions, for a
// store to open: the others are not loaded, and may be damaged.
func Some(fsys vfs.FS, dir string, wants func(topic.Partition) bool) vfs.FS {
	return &someFS{FS: fsys, dir: dir, wants: wants}
}

// someFS is safe for concurrent use if the FS under it is.
type someFS struct {
	vfs.Wrapper
	dir   string // the log directory
	wants func(topic.Partition) bool
}

func (f *someFS) ReadDir(name string) ([]fs.DirEntry, error) {
	entries, err := f.FS.ReadDir(name)
	if filepath.Clean(name) != filepath.Clean(f.dir) {
		return entries, err
	}
	kept := entries[:0]
	for _, e := range entries {
		if tp, err := topic.ParseDir(e.Name()); err != nil || f.wants(tp) {
			kept = append(kept, e)
		}
	}
	return kept, err
}

// checked returns the file system from which to open a log directory again. It shows the
// offsets up to which each partition was found whole before as its recovery point, so that
// the opening does not read that part again: Kafka raises the recovery point rarely. An
// oncelog store raises it often, so its directory is shown as it is.
func checked(fsys vfs.FS, dir string, whole map[topic.Partition]int64) vfs.FS {
	_, err := fsys.Stat(filepath.Join(dir, datadir.ManifestFile))
	if len(whole) == 0 || !errors.Is(err, fs.ErrNotExist) {
		return fsys
	}
	return &checkedFS{FS: fsys, path: filepath.Join(dir, checkpoint.RecoveryPointFile), least: whole}
}

// checkedFS raises recovery points. It is safe for concurrent use if the FS under it is.
type checkedFS struct {
	vfs.Wrapper
	path  string // of the checkpoint file
	least map[topic.Partition]int64
}

func (f *checkedFS) Open(name string) (vfs.File, error) {
	if name != f.path {
		return f.FS.Open(name)
	}
	// A file with a flaw counts as empty: the store has reported it.
	entries, _ := checkpoint.ReadOffsets(new(datadir.Flaws).Read(f.FS, filepath.Dir(name), filepath.Base(name)))
	entries = slices.DeleteFunc(entries, func(e checkpoint.OffsetEntry) bool {
		return f.least[e.Partition] > e.Offset
	})
	for tp, offset := range f.least {
		if !slices.ContainsFunc(entries, func(e checkpoint.OffsetEntry) bool { return e.Partition == tp }) {
			entries = append(entries, checkpoint.OffsetEntry{Partition: tp, Offset: offset})
		}
	}
	shown := vfs.NewMem()
	if err := vfs.WriteTemp(shown, filepath.Base(name), checkpoint.AppendOffsets(nil, entries)); err != nil {
		return nil, err
	}
	return shown.Open(filepath.Base(name))
}
