package wrapfs

import (
	"io"
	"io/fs"
	"path/filepath"

	"github.com/oncelog/oncelog/internal/storage"
)

// Rooted returns a wrapper that shows a directory as the root. It forwards each method by hand. Its files
// embed those of inner, so their names are those in inner.
func Rooted(inner storage.FS, root string) storage.FS { return rooted{Embedding(inner), root} }

type rooted struct {
	inner storage.FS
	root  string
}

func (r rooted) path(name string) string { return filepath.Join(r.root, name) }

func (r rooted) Open(name string) (storage.File, error) { return r.inner.Open(r.path(name)) }

func (r rooted) OpenFile(name string, flag int, perm fs.FileMode) (storage.File, error) {
	return r.inner.OpenFile(r.path(name), flag, perm)
}

func (r rooted) Remove(name string) error                   { return r.inner.Remove(r.path(name)) }
func (r rooted) Rename(from, to string) error               { return r.inner.Rename(r.path(from), r.path(to)) }
func (r rooted) Mkdir(name string, perm fs.FileMode) error  { return r.inner.Mkdir(r.path(name), perm) }
func (r rooted) ReadDir(name string) ([]fs.DirEntry, error) { return r.inner.ReadDir(r.path(name)) }
func (r rooted) Stat(name string) (fs.FileInfo, error)      { return r.inner.Stat(r.path(name)) }
func (r rooted) SyncDir(name string) error                  { return r.inner.SyncDir(r.path(name)) }
func (r rooted) Lock(name string) (io.Closer, error)        { return r.inner.Lock(r.path(name)) }
func (r rooted) Place(dir string) (storage.Place, error)    { return r.inner.Place(r.path(dir)) }
