package datadir

import (
	"path/filepath"

	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/kraft"
	"github.com/oncelog/oncelog/internal/vfs"
)

// usersProperty has the hashes of the passwords of a broker's users.
const usersProperty = "access.users"

// bootstrapFile has the first records of Kafka's metadata log, users included.
const bootstrapFile = "bootstrap.checkpoint"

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
	name := filepath.Base(path)
	if name == ManifestFile || name == bootstrapFile || name == (topic.Partition{Topic: topic.ClusterMetadata}).String() {
		return vfs.Private(fsys)
	}
	if info, err := fsys.Stat(path); err != nil || vfs.IsPrivate(info.Mode()) { // the copy reports the error
		return vfs.Private(fsys)
	}
	return fsys
}
