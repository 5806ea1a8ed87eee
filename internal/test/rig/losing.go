package rig

import (
	"errors"
	"os"
	"path/filepath"
	"sync"
	"syscall"

	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// LosingSync fails one sync of a segment. What that should have stored is lost from the page cache too, which
// vfs.File.Sync allows. Pass every operation of the file system to Before, from a moment at which the log is synced.
type LosingSync struct {
	Mem    *vfs.Mem
	Dir    string // the last element of the log's directory
	Skip   int    // the number of syncs with new records that still succeed
	Failed func() // is called when the sync fails, unless it is nil

	mu        sync.Mutex
	unsynced  []faultfs.Op
	hasFailed bool
}

// Before is a hook for faultfs.
func (s *LosingSync) Before(op faultfs.Op) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.hasFailed || filepath.Ext(op.Name) != ".log" || filepath.Base(filepath.Dir(op.Name)) != s.Dir {
		return nil
	}
	if op.Kind == faultfs.Write {
		s.unsynced = append(s.unsynced, op)
	}
	if op.Kind != faultfs.Sync || len(s.unsynced) == 0 {
		return nil
	}
	if s.Skip > 0 {
		s.Skip--
		s.unsynced = nil
		return nil
	}
	s.hasFailed = true
	for _, write := range s.unsynced {
		s.erase(write)
	}
	if s.Failed != nil {
		s.Failed()
	}
	return syscall.EIO
}

// HasFailed reports whether the sync has failed.
func (s *LosingSync) HasFailed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.hasFailed
}

func (s *LosingSync) erase(write faultfs.Op) {
	f, err := s.Mem.OpenFile(write.Name, os.O_RDWR, 0)
	if err != nil {
		panic(err)
	}
	_, err = f.WriteAt(make([]byte, write.Size), write.Pos)
	if err := errors.Join(err, f.Close()); err != nil {
		panic(err)
	}
}
