package catalog

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/oncelog/oncelog/internal/datadir"
	"github.com/oncelog/oncelog/internal/plant"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/wal"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/log/storage"
)

// BootFile exists if the store was last opened at DurabilityOS, and has the boot of the machine
// at that time. After a crash without a mapped file, it shows whether the power failed or only the
// process, and which level the appends had.
const BootFile = "oncelog.boot"

// bootText returns the content of BootFile for a boot.
func bootText(boot [16]byte) []byte { return append(hex.AppendEncode(nil, boot[:]), '\n') }

// readBoot returns the content of BootFile. A file that cannot be read exists, and names no boot.
func (c *Catalog) readBoot() (text []byte, exists bool) {
	text, err := vfs.ReadFile(c.fs, filepath.Join(c.dir, BootFile), datadir.RootFileMax)
	return text, !errors.Is(err, fs.ErrNotExist)
}

// sameBoot reports whether the machine has not stopped since the directory was written, so
// that the page cache still has everything.
func (c *Catalog) sameBoot() bool {
	place, err := c.fs.Place(c.dir)
	if err != nil || place.NoBoot {
		return false
	}
	boot, err := wal.ReadBoot(c.fs, c.dir)
	if errors.Is(err, fs.ErrNotExist) {
		text, _ := c.readBoot()
		return bytes.Equal(text, bootText(place.Boot))
	}
	return err == nil && boot == place.Boot
}

// formerLevel returns the level that the store had before a crash. If nothing records it, that
// is the present one.
func (c *Catalog) formerLevel(m *datadir.Manifest) log.Durability {
	_, exists := c.readBoot()
	if exists && m.InUse.Durability == log.DurabilityDefault && !(plant.Enabled && plant.Is(plant.LevelForgotten)) {
		return log.DurabilityOS
	}
	return cmp.Or(m.InUse.Durability, c.durability())
}

// noteBoot writes or removes BootFile. Call it when the logs are recovered and the manifest has
// what may be lost, before the first append.
func (c *Catalog) noteBoot() error {
	path := filepath.Join(c.dir, BootFile)
	text, exists := c.readBoot()
	if c.durability() != log.DurabilityOS {
		if !exists {
			return nil
		}
		return datadir.RemoveFile(c.fs, path)
	}
	place, err := c.fs.Place(c.dir)
	if err != nil || bytes.Equal(text, bootText(place.Boot)) {
		return err
	}
	if err = vfs.Replace(c.fs, path, bootText(place.Boot)); vfs.IsFull(err) {
		// A full device must open, so that it can be freed. The next crash counts as a power loss.
		c.event(Event{Kind: storage.EventMaintenanceFailed, File: path, Err: err})
		return nil
	}
	return err
}
