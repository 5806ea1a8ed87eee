package datadir

import (
	"path/filepath"

	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/store/kraft"
	"github.com/oncelog/oncelog/internal/vfs"
)

// usersProperty has the hashes of the passwords of a broker's users.
const usersProperty = "access.users"

// HasSecrets reports whether only the owner may read the manifest. Other manifests follow the umask,
// so that other users can inspect the directory.
func (m *Manifest) HasSecrets() bool {
	return m.Properties[usersProperty] != "" || m.Properties[kraft.AccessProperty] != ""
}

// FS returns the file system through which the manifest is written.
func (m *Manifest) FS(fsys vfs.FS) vfs.FS {
	if m.HasSecrets() {
		return vfs.Private(fsys)
	}
	return fsys
}

// Copying returns the file system through which an entry at the root is copied. The copy is private
// if the entry is, or if it may have hashes of passwords.
func Copying(fsys vfs.FS, path string) vfs.FS {
	if layout.Root.Find(filepath.Base(path)).IsSecret() {
		return vfs.Private(fsys)
	}
	if info, err := fsys.Stat(path); err != nil || vfs.IsPrivate(info.Mode()) { // the copy reports the error
		return vfs.Private(fsys)
	}
	return fsys
}
