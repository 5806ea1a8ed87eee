package catalog

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/vfs"
)

// hideSecrets makes a manifest with secrets private, with its temporary file and the copies of
// repairs. Earlier releases, and programs that copy files, leave them readable.
func hideSecrets(fsys vfs.FS, dir string, m *datadir.Manifest) error {
	if !m.HasSecrets() {
		return nil
	}
	entries, err := fsys.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if name := e.Name(); name == datadir.ManifestFile || strings.HasPrefix(name, datadir.ManifestFile+".") && e.Type().IsRegular() {
			if err := makePrivate(fsys, filepath.Join(dir, name)); err != nil {
				return fmt.Errorf("%s has hashes of passwords, and other users can read it: %w; run chmod 600 on it", name, err)
			}
		}
	}
	return nil
}

// makePrivate replaces a file that other users can read by a private one with the same content.
func makePrivate(fsys vfs.FS, path string) error {
	info, err := fsys.Stat(path)
	if errors.Is(err, fs.ErrNotExist) { // it was the temporary file of an earlier one
		return nil
	}
	if err != nil || vfs.IsPrivate(info.Mode()) {
		return err
	}
	content, err := vfs.ReadFile(fsys, path, datadir.RootFileMax)
	if err != nil {
		return err
	}
	return vfs.Replace(vfs.Private(fsys), path, content)
}
