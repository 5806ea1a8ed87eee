package catalog

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/partition/leaderepoch"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/log/storage"
)

// acceptsForeign reports whether Options.AcceptForeign applies to an error of reading the
// directory: another program wrote into it after a crash, or setting the files aside was
// interrupted.
func (s *startup) acceptsForeign(err error) bool {
	c := s.c
	if !c.o.AcceptForeign || c.o.ReadOnly {
		return false
	}
	_, foreign := errors.AsType[*log.ForeignWriterError](err)
	gone := errors.Is(err, ErrJournalMissing) || errors.Is(err, ErrTailMissing)
	return foreign || gone && keptBefore(c.fs, c.dir)
}

// keptBefore reports whether a file was set aside. It is called while the manifest still has
// it in use.
func keptBefore(fsys vfs.FS, dir string) bool {
	entries, err := fsys.ReadDir(dir)
	if err != nil {
		return false
	}
	for _, e := range entries {
		if filepath.Ext(e.Name()) == datadir.KeptSuffix {
			return true
		}
	}
	return false
}

// setFilesAside renames journal, rescue file and mapped file, all of them. From then on only
// the segments are valid.
func (s *startup) setFilesAside() error {
	c := s.c
	if err := c.found.LoseAllRecords(); err != nil {
		return err
	}
	// The journal no longer decides where any log ends.
	c.found.Refused.Forget(func(_ leaderepoch.Key, s datadir.Stop) bool { return s.Journaled })
	if err := c.found.Refused.Write(c.fs, c.dir); err != nil {
		return err
	}
	stamp := c.o.Log.Now().UnixMilli()
	for _, name := range layout.WriteAhead() {
		path := filepath.Join(c.dir, name)
		kept := fmt.Sprintf("%s.%d%s", path, stamp, datadir.KeptSuffix)
		err := c.fs.Rename(path, kept)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return fmt.Errorf("set %s aside: %w%s", path, err, datadir.Advice(err))
		}
		c.event(Event{Kind: storage.EventSetAside, File: kept})
	}
	// First make the new names durable: with a manifest that does not have the files in use,
	// the next startup would remove them.
	if err := c.fs.SyncDir(c.dir); err != nil {
		return err
	}
	m, _ := c.manifest.WithInUse(datadir.InUse{}).WithLost(func(*datadir.Topic) bool { return true })
	return c.commit(c.found.Behind(m))
}
