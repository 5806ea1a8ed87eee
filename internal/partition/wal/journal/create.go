package journal

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"

	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/vfs"
)

// Name and RescueName are the names of the journal and of the rescue file, at the root of a
// store. A file with one of these names and the suffix ".tmp" is an unfinished one, and is
// ignored.
const (
	Name       = layout.Journal
	RescueName = layout.Rescue
	tempSuffix = ".tmp"
)

// openOrCreate opens the journal file, or creates it if there is none of the right size. On
// return the header of a new session is durable in both copies.
func openOrCreate(o *Options) (vfs.File, header, error) {
	h := header{session: rand.Uint64(), halfBytes: o.halfBytes(), sequence: 1, chain: rand.Uint64(), store: o.Store, write: 1}
	if o.Commit != nil {
		return nil, h, nil
	}
	name := filepath.Join(o.Dir, Name)
	f, err := o.FS.OpenFile(name, os.O_RDWR, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return create(o, &h)
	}
	if err != nil {
		return nil, h, err
	}
	old, valid, err := readHeader(f, journalMagic)
	if err != nil {
		return nil, h, errors.Join(err, f.Close())
	}
	if size, err := f.Size(); err != nil || size != h.fileBytes() || old.halfBytes != h.halfBytes {
		if err = errors.Join(err, f.Close()); err != nil {
			return nil, h, err
		}
		return create(o, &h)
	}
	h.write = old.write + 1
	if err = writeHeader(f, &h, journalMagic, valid); err == nil {
		err = vfs.DropStale(o.FS, name, f)
	}
	if err != nil {
		return nil, h, errors.Join(fmt.Errorf("begin a session of the journal: %w", err), f.Close())
	}
	return f, h, nil
}

// create creates the file, or replaces one of another size. It writes under a temporary name
// first, so that a file named Name is always complete.
func create(o *Options, h *header) (vfs.File, header, error) {
	name := filepath.Join(o.Dir, Name)
	filled := h.fileBytes()
	if !o.Manual {
		filled = min(filled, fillFirst)
	}
	if err := writeEmpty(o.FS, name+tempSuffix, h, filled); err != nil {
		_ = o.FS.Remove(name + tempSuffix) // frees the space: the disk may be full
		return nil, *h, fmt.Errorf("make the journal: %w", err)
	}
	if err := o.FS.Rename(name+tempSuffix, name); err != nil {
		return nil, *h, err
	}
	if err := o.FS.SyncDir(o.Dir); err != nil {
		return nil, *h, err
	}
	f, err := o.FS.OpenFile(name, os.O_RDWR, 0)
	return f, *h, err
}

// writeEmpty creates a file that has a header and zeros. Up to filled they are written, not only
// allocated, so that later flushes overwrite written blocks and change no metadata of the file
// system.
func writeEmpty(fsys vfs.FS, name string, h *header, filled int64) error {
	f, err := fsys.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	return errors.Join(fillEmpty(f, h, filled), f.Close())
}

func fillEmpty(f vfs.File, h *header, filled int64) error {
	if err := f.Allocate(h.fileBytes()); err != nil { // a full disk is noticed here
		return err
	}
	if err := writeZeros(f, 0, filled); err != nil {
		return err
	}
	block := h.block(journalMagic)
	for i := range int64(2) {
		if _, err := f.WriteAt(block, i*blockBytes); err != nil {
			return err
		}
	}
	return f.Sync()
}

// Remove removes the journal of a directory, durably. It returns nil if there is none.
func Remove(fsys vfs.FS, dir string) error { return remove(fsys, dir, Name) }

// RemoveRescue removes the rescue file of a directory, durably. It returns nil if there is
// none.
func RemoveRescue(fsys vfs.FS, dir string) error { return remove(fsys, dir, RescueName) }

func remove(fsys vfs.FS, dir, base string) error {
	name := filepath.Join(dir, base)
	for _, name := range [...]string{name + tempSuffix, name} {
		if err := fsys.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return fsys.SyncDir(dir)
}
