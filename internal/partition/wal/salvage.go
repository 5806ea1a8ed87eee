package wal

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/oncelog/oncelog/internal/partition/wal/buffer"
	"github.com/oncelog/oncelog/internal/partition/wal/journal"
	"github.com/oncelog/oncelog/internal/vfs"
)

// Damage describes the damage of one file, and its effect on a repair.
type Damage struct{ File, Reason, Effect string }

// Salvage is ReadRecovery for a repair: it reads what is whole in damaged files, and returns
// what is damaged. With explained set a missing file is not reported, since other damage is
// known to be the reason.
func Salvage(fsys vfs.FS, dir string, s State, explained bool) (*Recovery, []Damage, error) {
	v := salvager{fs: fsys, dir: dir, state: s, explained: explained, r: newRecovery()}
	for _, step := range []func() error{v.rescue, v.journal, v.mapped} {
		if err := step(); err != nil {
			return nil, nil, errors.Join(err, v.r.Close())
		}
	}
	return v.r, v.damage, nil
}

// salvager is the state of one call of Salvage.
type salvager struct {
	fs        vfs.FS
	dir       string
	state     State
	explained bool
	r         *Recovery
	damage    []Damage
}

func (v *salvager) found(file, reason, effect string) {
	v.damage = append(v.damage, Damage{file, reason, effect})
	v.explained = true
}

func (v *salvager) rescue() error {
	c, err := v.runs(RescueFile, journal.ReadRescue)
	v.r.rescue = c
	return err
}

func (v *salvager) journal() error {
	c, err := v.runs(JournalFile, journal.Read)
	if err != nil {
		return err
	}
	if s := v.state; s.Journal && (c == nil || s.Store != ([16]byte{}) && c.Store != s.Store) && !v.explained {
		v.found(JournalFile, ErrJournalMissing.Error(), "the logs end where their segments do")
	}
	v.r.journal = c
	return nil
}

// runs adds the complete runs of a journal or rescue file. It returns nil if there is no such
// file.
func (v *salvager) runs(name string, read func(vfs.FS, string) (*journal.Contents, error)) (*journal.Contents, error) {
	c, err := read(v.fs, v.dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if errors.Is(err, journal.ErrDamaged) {
		salvaged, lost, failed := journal.Salvage(v.fs, v.dir, name)
		if errors.Is(failed, journal.ErrDamaged) {
			v.found(name, err.Error(), "nothing in it can be used: what only it held is lost")
			return nil, nil
		}
		if failed != nil {
			return nil, failed
		}
		v.found(name, err.Error(), fmt.Sprintf("%d whole runs are used, at least %d are missing: what only they held is lost", salvaged.Runs, max(lost, 1)))
		if name == RescueFile {
			salvaged.Frames = slices.DeleteFunc(salvaged.Frames, func(f journal.Frame) bool { return !hasBatches(salvaged, f) })
		}
		c, err = salvaged, nil
	}
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc(c.Frames, func(f journal.Frame) bool { return f.Kind == journal.KindLost }) {
		v.found(name, "it was damaged when the store was opened, and lacks records since", "what is left is used: what only it held is lost")
	}
	return c, v.r.add(c)
}

func (v *salvager) mapped() error {
	place, err := v.fs.Place(v.dir)
	if err != nil {
		return err
	}
	slots, err := buffer.ReadSlots(v.fs, v.dir, place.Boot)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		if v.state.Mapped && !v.explained {
			v.found(BufferFile, ErrMappedMissing.Error(), "the logs end where their segments do")
		}
		return nil
	case err != nil && !IsDamage(err):
		return err
	case err != nil:
		v.found(BufferFile, err.Error(), fmt.Sprintf("%d slots are whole and are used; what only the others held is lost", len(slots)))
	case v.isOtherMappedFile():
		v.found(BufferFile, ErrMappedMissing.Error()+"; what lies there is of another one", "the logs end where their segments do")
		return nil
	}
	v.r.addSlots(slots)
	return nil
}

// isOtherMappedFile reports whether the mapped file is not the one that is in use, as an older copy is not.
func (v *salvager) isOtherMappedFile() bool {
	store := v.state.Store
	of, err := buffer.ReadStore(v.fs, v.dir)
	return err == nil && v.state.Mapped && store != [16]byte{} && of != [8]byte(store[:8])
}
