package kafkadir

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"golang.org/x/tools/txtar"
)

const (
	folderName  = "truth"
	archiveName = "truth.txtar"
)

// ReadFile is like os.ReadFile, but also looks into archives.
func ReadFile(name string) ([]byte, error) { return fs.ReadFile(unpacked{}, name) }

// ReadDir is like os.ReadDir, but also looks into archives.
func ReadDir(name string) ([]fs.DirEntry, error) { return fs.ReadDir(unpacked{}, name) }

// Stat is like os.Stat, but also looks into archives.
func Stat(name string) (fs.FileInfo, error) { return fs.Stat(unpacked{}, name) }

// Glob is like filepath.Glob, but also looks into archives.
func Glob(pattern string) ([]string, error) { return fs.Glob(unpacked{}, filepath.ToSlash(pattern)) }

// WalkDir is like filepath.WalkDir, but also looks into archives.
func WalkDir(root string, visit fs.WalkDirFunc) error { return fs.WalkDir(unpacked{}, root, visit) }

// unpacked shows the machine's files with a folder in place of each archive. Unlike a usual fs.FS,
// it accepts every path of the machine, because tests derive the paths of data directories from them.
type unpacked struct{}

func (unpacked) Open(name string) (fs.File, error) {
	parts := strings.Split(filepath.ToSlash(filepath.Clean(name)), "/")
	for i, part := range parts {
		if part != folderName {
			continue
		}
		archive, err := openArchive(strings.Join(append(parts[:i:i], archiveName), "/"))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, err
		}
		return archive.Open(path.Join(parts[i:]...))
	}
	return os.Open(name)
}

func (u unpacked) ReadDir(name string) ([]fs.DirEntry, error) {
	onlyOpen := struct{ fs.FS }{u} // fs.ReadDir would otherwise call this method again.
	entries, err := fs.ReadDir(onlyOpen, name)
	if err != nil {
		return nil, err
	}
	for i, e := range entries {
		if e.Name() != archiveName {
			continue
		}
		folder, err := Stat(filepath.Join(name, folderName))
		if err != nil {
			return nil, err
		}
		entries[i] = fs.FileInfoToDirEntry(folder)
	}
	slices.SortFunc(entries, func(a, b fs.DirEntry) int { return strings.Compare(a.Name(), b.Name()) })
	return entries, nil
}

// archives holds the fs.FS of each archive that has been read, by its path.
var archives sync.Map

// openArchive returns a file system that has the files of an archive in the folder truth.
func openArchive(name string) (fs.FS, error) {
	if known, ok := archives.Load(name); ok {
		return known.(fs.FS), nil
	}
	archive, err := txtar.ParseFile(name)
	if err != nil {
		return nil, err
	}
	for i, f := range archive.Files {
		archive.Files[i].Name = path.Join(folderName, f.Name)
	}
	files, err := txtar.FS(archive)
	if err != nil {
		return nil, &fs.PathError{Op: "unpack", Path: name, Err: err}
	}
	archives.Store(name, files)
	return files, nil
}
