package catalog

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/oncelog/oncelog/internal/kraft"
	"github.com/oncelog/oncelog/internal/topic"
	"github.com/oncelog/oncelog/internal/vfs"
)

// usersProperty has the hashes of the passwords of a broker's users.
const usersProperty = "access.users"

// bootstrapFile has the first records of Kafka's metadata log, users included.
const bootstrapFile = "bootstrap.checkpoint"

// hasSecrets reports whether only the owner may read the manifest. Other manifests follow the umask,
// so that other users can inspect the directory.
func (m *manifest) hasSecrets() bool {
	return m.properties[usersProperty] != "" || m.properties[kraft.AccessProperty] != ""
}

// fs returns the file system through which the manifest is written.
func (m *manifest) fs(fsys vfs.FS) vfs.FS {
	if m.hasSecrets() {
		return vfs.Private(fsys)
	}
	return fsys
}

// copying returns the file system through which an entry at the root is copied. The copy is private
// if the entry is, or if it may have hashes of passwords.
func copying(fsys vfs.FS, path string) vfs.FS {
	name := filepath.Base(path)
	if name == ManifestFile || name == bootstrapFile || name == (topic.Partition{Topic: topic.ClusterMetadata}).String() {
		return vfs.Private(fsys)
	}
	if info, err := fsys.Stat(path); err != nil || vfs.IsPrivate(info.Mode()) { // the copy reports the error
		return vfs.Private(fsys)
	}
	return fsys
}

// hideSecrets makes a manifest with secrets private, with its temporary file and the copies of
// repairs. Earlier releases, and programs that copy files, leave them readable.
func (c *Catalog) hideSecrets() error {
	if !c.manifest.hasSecrets() {
		return nil
	}
	entries, err := c.fs.ReadDir(c.dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if name := e.Name(); name == ManifestFile || strings.HasPrefix(name, ManifestFile+".") && e.Type().IsRegular() {
			if err := makePrivate(c.fs, filepath.Join(c.dir, name)); err != nil {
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
	content, err := vfs.ReadFile(fsys, path, rootFileMax)
	if err != nil {
		return err
	}
	return vfs.Replace(vfs.Private(fsys), path, content)
}
