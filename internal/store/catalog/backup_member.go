package catalog

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/vfs"
)

// CopyMember makes a new directory as Snapshot does, from the files of a locked member at rest. It copies them as
// they are, and then calls detach, which must make the locked directory partial a plain store.
func CopyMember(ctx context.Context, fsys vfs.FS, from, to string, detach func(partial string, lock *datadir.Lock) error) error {
	d := &backupDir{fs: fsys, source: from}
	return d.create(from, to, func() error {
		if err := copyMemberFiles(ctx, fsys, from, d.partial); err != nil {
			return err
		}
		return detach(d.partial, d.lock)
	})
}

// copyMemberFiles copies the manifest last, because the copy counts as incomplete until then.
func copyMemberFiles(ctx context.Context, fsys vfs.FS, from, to string) error {
	entries, err := fsys.ReadDir(from)
	if err != nil {
		return err
	}
	for _, e := range entries {
		name := e.Name()
		old, copied := filepath.Join(from, name), filepath.Join(to, name)
		_, notPartition := topic.ParseDir(name)
		known := layout.Root.Find(name)
		skipped := name == datadir.ManifestFile || known.Backup == layout.Omitted || strings.HasSuffix(name, layout.TempSuffix)
		switch {
		case skipped:
		case e.Type().IsRegular():
			err = vfs.Copy(datadir.Copying(fsys, old), old, copied)
		case known.Keeper == layout.ByNode || notPartition == nil || datadir.IsReplaced(name):
			_, err = copyTree(ctx, datadir.Copying(fsys, old), old, copied)
		}
		if err != nil {
			return err
		}
	}
	if err := fsys.SyncDir(to); err != nil {
		return err
	}
	old, copied := filepath.Join(from, datadir.ManifestFile), filepath.Join(to, datadir.ManifestFile)
	manifest, err := vfs.ReadFile(fsys, old, datadir.RootFileMax)
	if errors.Is(err, fs.ErrNotExist) {
		return datadir.RemoveFile(fsys, copied)
	}
	if err != nil {
		return err
	}
	return vfs.Replace(datadir.Copying(fsys, old), copied, manifest)
}
