package vfs

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// swappedVolume shows the same inodes on another device once it is swapped, as a snapshot does.
type swappedVolume struct {
	FS
	isSwapped bool
}

func (v *swappedVolume) Stat(name string) (fs.FileInfo, error) {
	info, err := os.Stat(name)
	if err == nil && v.isSwapped {
		info.Sys().(*syscall.Stat_t).Dev++
	}
	return info, err
}

func TestTenure_SnapshotAtThePath(t *testing.T) {
	for name, hasLock := range map[string]bool{"with a lock file": true, "without one": false} {
		t.Run(name, func(t *testing.T) {
			volume, dir := &swappedVolume{FS: Machine()}, t.TempDir()
			lockPath := filepath.Join(dir, ".lock")
			lock, err := volume.Lock(lockPath)
			if err != nil {
				t.Fatal(err)
			}
			defer lock.Close()
			anchor := NewAnchor(volume)
			tenure, err := BeginTenure(volume, lockPath)
			if err := errors.Join(err, tenure.Check(), anchor.Hold(lockPath)); err != nil {
				t.Fatal(err)
			}
			if !hasLock {
				if err := errors.Join(os.Remove(lockPath), anchor.SyncDir(dir)); err != nil {
					t.Fatal(err)
				}
			}
			volume.isSwapped = true
			if err := tenure.Check(); !errors.Is(err, errMoved) {
				t.Errorf("Check returns %v", err)
			}
			if err := anchor.Mkdir(filepath.Join(dir, "t-0"), 0o755); !errors.Is(err, errMoved) {
				t.Errorf("Mkdir returns %v", err)
			}
		})
	}
}
