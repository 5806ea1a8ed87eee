package catalog

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/oncelog/oncelog/internal/datadir"
	"github.com/oncelog/oncelog/internal/plant"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/wal"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/log/storage"
)

// BootFile exists if the store or one of its topics is at DurabilityOS, and has the boot of the
// machine and the level of the store at the last opening. After a crash without a mapped file, it
// shows whether the power failed or only the process, and which level the appends had.
const BootFile = "oncelog.boot"

// bootFsync ends BootFile if the store is at DurabilityFsync.
const bootFsync = " fsync\n"

// bootText returns the content of BootFile for a boot and the level of the store.
func bootText(boot [16]byte, level log.Durability) []byte {
	if level == log.DurabilityFsync {
		return append(hex.AppendEncode(nil, boot[:]), bootFsync...)
	}
	return append(hex.AppendEncode(nil, boot[:]), '\n')
}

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
		return bytes.Equal(text, bootText(place.Boot, log.DurabilityOS)) || bytes.Equal(text, bootText(place.Boot, log.DurabilityFsync))
	}
	return err == nil && boot == place.Boot
}

// formerLevel returns the level that the store had before a crash. If nothing records it, that
// is the present one.
func (c *Catalog) formerLevel(m *datadir.Manifest) log.Durability {
	text, exists := c.readBoot()
	if exists && m.InUse.Durability == log.DurabilityDefault && !(plant.Enabled && plant.Is(plant.LevelForgotten)) {
		if bytes.HasSuffix(text, []byte(bootFsync)) {
			return log.DurabilityFsync
		}
		return log.DurabilityOS
	}
	return cmp.Or(m.InUse.Durability, c.durability())
}

// noteBoot writes or removes BootFile. Call it when the logs are recovered and the manifest has
// what may be lost, before the first append.
func (c *Catalog) noteBoot() error {
	path := filepath.Join(c.dir, BootFile)
	text, exists := c.readBoot()
	atOS := func(t datadir.Topic) bool { return t.Durability(c.durability()) == log.DurabilityOS }
	if c.member != nil || c.durability() != log.DurabilityOS && !slices.ContainsFunc(c.manifest.Topics, atOS) {
		if !exists {
			return nil
		}
		return datadir.RemoveFile(c.fs, path)
	}
	place, err := c.fs.Place(c.dir)
	now := bootText(place.Boot, c.durability())
	if err != nil || bytes.Equal(text, now) {
		return err
	}
	if err = vfs.Replace(c.fs, path, now); vfs.IsFull(err) {
		// A full device must open, so that it can be freed. The next crash counts as a power loss.
		c.event(Event{Kind: storage.EventMaintenanceFailed, File: path, Err: err})
		return nil
	}
	return err
}

// configure runs a change that gives a topic a configuration, and writes BootFile if the topic
// needs it. If that fails, the change holds, and a crash may count as a power loss.
func (c *Catalog) configure(ctx context.Context, config TopicConfig, do func() error) error {
	return c.change(ctx, func() error {
		if err := do(); err != nil || config.Durability != log.DurabilityOS {
			return err
		}
		if err := c.noteBoot(); err != nil {
			c.event(Event{Kind: storage.EventMaintenanceFailed, File: filepath.Join(c.dir, BootFile), Err: err})
		}
		return nil
	})
}
