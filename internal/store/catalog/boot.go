package catalog

import (
	"bytes"
	"cmp"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// BootFile is datadir.BootFile.
const BootFile = datadir.BootFile

// bootFile reads and writes BootFile.
type bootFile struct {
	fs        vfs.FS
	dir       string
	level     log.Durability // of topics whose configuration has none
	inCluster bool
	report    func(Event)
}

// read returns the content of BootFile. A file that cannot be read exists, and names no boot.
func (f *bootFile) read() (text []byte, exists bool) {
	text, err := vfs.ReadFile(f.fs, filepath.Join(f.dir, BootFile), datadir.RootFileMax)
	return text, !errors.Is(err, fs.ErrNotExist)
}

// sameBoot reports whether the machine has not stopped since the directory was written, so
// that the page cache still has everything.
func (f *bootFile) sameBoot() bool {
	place, err := f.fs.Place(f.dir)
	if err != nil || place.NoBoot {
		return false
	}
	boot, err := wal.ReadBoot(f.fs, f.dir)
	if errors.Is(err, fs.ErrNotExist) {
		text, _ := f.read()
		return bytes.Equal(text, datadir.BootText(place.Boot, log.DurabilityOS)) || bytes.Equal(text, datadir.BootText(place.Boot, log.DurabilityFsync))
	}
	return err == nil && boot == place.Boot
}

// formerLevel returns the durability that the store had before a crash. If nothing records it, that
// is the present one.
func (f *bootFile) formerLevel(m *datadir.Manifest) log.Durability {
	text, exists := f.read()
	if exists && m.InUse.Durability == log.DurabilityDefault {
		return datadir.BootLevel(text)
	}
	return cmp.Or(m.InUse.Durability, f.level)
}

// update writes or removes BootFile. Call it when the logs are recovered and the manifest has
// what may be lost, before the first append.
func (f *bootFile) update(m *datadir.Manifest) error {
	path := filepath.Join(f.dir, BootFile)
	text, exists := f.read()
	atOS := func(t datadir.Topic) bool { return t.Durability(f.level) == log.DurabilityOS }
	if f.inCluster || f.level != log.DurabilityOS && !slices.ContainsFunc(m.Topics, atOS) {
		if !exists {
			return nil
		}
		return datadir.RemoveFile(f.fs, path)
	}
	place, err := f.fs.Place(f.dir)
	now := datadir.BootText(place.Boot, f.level)
	if err != nil || bytes.Equal(text, now) {
		return err
	}
	if err = vfs.Replace(f.fs, path, now); vfs.IsFull(err) {
		// A store on a full disk must open, so that space can be freed.
		// The next crash counts as a power loss.
		f.report(Event{Kind: storage.EventMaintenanceFailed, File: path, Err: err})
		return nil
	}
	return err
}
