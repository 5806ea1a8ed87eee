package nvme

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/oncelog/oncelog/internal/partition/wal/journal"
	"github.com/oncelog/oncelog/internal/vfs"
)

// FS is the file system of a modelled server, for Options.FS.
//
// So that it can take gigabytes, it discards the bytes of the journal and of the segments of all topics except
// the internal ones. These files read as zeros, so a store on an FS can neither be read nor opened again.
type FS struct {
	vfs.FS // has the names and the content
	costs  Costs
	drive  drive
	hashes line

	mu     sync.Mutex
	inodes map[string]*inode // by name
}

// NewFS returns an empty file system on an idle drive.
func NewFS(costs Costs) *FS {
	mem := vfs.NewMem()
	mem.SetPlace(vfs.Place{Name: "ext4", Boot: [16]byte{1}})
	s := &FS{FS: mem, costs: costs, inodes: map[string]*inode{}}
	s.drive.costs = &s.costs
	return s
}

// Open implements vfs.FS.
func (s *FS) Open(name string) (vfs.File, error) { return s.OpenFile(name, os.O_RDONLY, 0) }

// OpenFile implements vfs.FS.
func (s *FS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	content, err := s.FS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	f := &file{File: content, fs: s, inode: s.inodeOf(name), direct: vfs.IsDirect(flag)}
	f.hashed = filepath.Base(name) == journal.Name
	f.discards = f.hashed || isUserSegment(name)
	if flag&os.O_TRUNC != 0 {
		f.inode.cut(0)
	}
	if flag&os.O_CREATE != 0 {
		s.costs.Spend(s.costs.Metadata)
	}
	return f, nil
}

// isUserSegment reports whether a file is a segment of a topic that is not internal.
func isUserSegment(name string) bool {
	partition := filepath.Base(filepath.Dir(name))
	return strings.Contains(filepath.Base(name), ".log") && !strings.HasPrefix(partition, "__")
}

// inodeOf returns the inode of a file, and creates it if the file is new.
func (s *FS) inodeOf(name string) *inode {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.inodes[name] == nil {
		s.inodes[name] = &inode{grown: true}
	}
	return s.inodes[name]
}

// Rename implements vfs.FS. The files in a renamed directory count as new.
func (s *FS) Rename(oldname, newname string) error {
	s.costs.Spend(s.costs.Metadata)
	if err := s.FS.Rename(oldname, newname); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	moved := s.inodes[oldname]
	delete(s.inodes, oldname)
	s.inodes[newname] = moved
	return nil
}

// Remove implements vfs.FS.
func (s *FS) Remove(name string) error {
	s.costs.Spend(s.costs.Metadata)
	if err := s.FS.Remove(name); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.inodes, name)
	return nil
}

// SyncDir implements vfs.FS.
func (s *FS) SyncDir(name string) error {
	s.drive.commit()
	return s.FS.SyncDir(name)
}
