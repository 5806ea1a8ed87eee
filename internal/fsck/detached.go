package fsck

import (
	"errors"
	"path/filepath"

	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/vfs"
)

// CorrectManifest corrects a single wrong bit in the manifest of a locked directory. It leaves other damage as it is.
func CorrectManifest(fsys vfs.FS, dir string) error {
	if _, err := datadir.ReadManifest(fsys, dir); !errors.Is(err, storage.ErrManifest) {
		return nil // the next reader reports any other error
	}
	var flaws datadir.Flaws
	if m := correctManifest(flaws.Read(fsys, dir, datadir.ManifestFile)); m != nil {
		return m.Write(fsys, dir)
	}
	return flaws.Unreadable()
}

// CheckTorn reports a store that a detach could not bring to one instant. Its partitions do not show that.
func (v *Verifier) CheckTorn() {
	lines, err := datadir.ReadTorn(v.FS, v.Dir)
	if err != nil {
		v.Unreadable(filepath.Join(v.Dir, datadir.TornFile), err)
	}
	if len(lines) > 0 {
		v.Note(storage.SeverityDamage, datadir.TornFile, "transactions may be incomplete, which no repair can change. This file lists what is missing, "+
			"beginning with: %.300s Use another node or a backup, or remove the file to accept the loss", lines[0])
	}
}
