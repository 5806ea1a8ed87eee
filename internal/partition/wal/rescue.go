package wal

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/wal/journal"
	"github.com/oncelog/oncelog/internal/vfs"
)

// The rescue file has appends of failed partitions that could not be written into their
// segments. They are copied into it before the journal or the mapped file that had them is
// used again.

func (r *Recovery) readRescue(fsys vfs.FS, dir string) error {
	c, err := journal.ReadRescue(fsys, dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	switch {
	case errors.Is(err, journal.ErrDamaged):
		err = r.readDamagedRescue(fsys, dir, err)
	case err == nil:
		r.rescue = c
		err = r.add(c)
	}
	for key := range r.frames {
		r.rescued[key] = true
	}
	for key := range r.lost {
		r.rescued[key] = true
	}
	return err
}

// readDamagedRescue reads what is whole in a damaged rescue file, and finds out which
// partitions have lost something.
func (r *Recovery) readDamagedRescue(fsys vfs.FS, dir string, damage error) error {
	r.damage = damage
	c, _, err := journal.Salvage(fsys, dir, RescueFile)
	if errors.Is(err, journal.ErrDamaged) {
		r.unsure = true
		return nil
	}
	if err != nil {
		return err
	}
	r.rescue = c
	owners, all, err := c.Owners()
	if err != nil {
		return err
	}
	c.Frames = slices.DeleteFunc(c.Frames, func(f journal.Frame) bool { return !hasBatches(c, f) })
	if _, err := c.Fold(); errors.Is(err, journal.ErrDamaged) { // a truncation whose frames are lost
		c.Frames = nil
	}
	whole := map[Key]int{}
	for i := range c.Frames {
		whole[c.Frames[i].Key()]++
	}
	for _, o := range owners {
		if whole[o.Key] < o.Frames {
			r.lost[o.Key] = true
		}
	}
	r.unsure = !all
	return r.add(c)
}

// hasBatches reports whether a frame of a damaged file has whole batches with the offsets of
// its header.
func hasBatches(c *journal.Contents, f journal.Frame) bool {
	if f.Kind != journal.KindBytes {
		return true
	}
	rest := make([]byte, f.Length)
	if _, err := c.ReadFrame(f, rest, 0); err != nil && err != io.EOF {
		return false
	}
	next := f.First
	for len(rest) > 0 {
		b, err := batch.Parse(rest)
		if err != nil || b.Check() != nil || b.BaseOffset() < next {
			return false
		}
		next, rest = b.NextOffset(), rest[len(b):]
	}
	return next == f.Next
}

// RescueDamage returns the damage of the rescue file, or nil.
func (r *Recovery) RescueDamage() error { return r.damage }

// HasRescue reports whether there is a rescue file, damaged or not.
func (r *Recovery) HasRescue() bool { return r.rescue != nil || r.damage != nil }

// Lacks returns an error if the rescue file has lost records of a partition, or may have.
// point is the recovery point of the partition: if the journal has everything from there on,
// the rescue file had nothing of it.
func (r *Recovery) Lacks(key Key, point int64) error {
	if r == nil {
		return nil
	}
	first, journaled := r.begins[key]
	switch {
	case r.lost[key] && r.damage == nil:
		return fmt.Errorf("records that only %s had were lost when it was damaged", RescueFile)
	case r.lost[key]:
		return fmt.Errorf("records that only the rescue file had are lost: %w", r.damage)
	case r.unsure && !(journaled && first <= point):
		return fmt.Errorf("the rescue file may have had records of the partition: %w", r.damage)
	}
	return nil
}

// IsLost reports whether records of a partition are known to be lost from the rescue file.
func (r *Recovery) IsLost(key Key) bool { return r.lost[key] }

// IsWhole reports whether nothing is lost from the rescue file.
func (r *Recovery) IsWhole() bool { return r.damage == nil && len(r.lost) == 0 }

// IsRescued reports whether the rescue file has, or had, something of a partition.
func (r *Recovery) IsRescued(key Key) bool { return r != nil && r.rescued[key] }

// Rescue is the content of a new rescue file.
type Rescue struct{ frames []journal.RescueFrame }

// Add adds what r has of a partition. With lacks set it also records that something of the
// partition is lost. Of the mapped file it adds only what was acknowledged at level os,
// because the machine has not stopped. It reports whether it added anything.
func (s *Rescue) Add(r *Recovery, key Key, lacks bool) (any bool) {
	before := len(s.frames)
	s.addFrames(r, key, lacks)
	for _, p := range r.mapped[key] {
		if p.Certain {
			s.frames = append(s.frames, journal.RescueFrame{Data: p.Source, Topic: key.Topic, Partition: key.Partition,
				Kind: journal.KindBytes, Segment: p.Segment, Pos: p.Pos, Length: p.Length, First: p.First, Next: p.Next})
		}
	}
	return len(s.frames) > before
}

func (s *Rescue) addFrames(r *Recovery, key Key, lacks bool) {
	s.frames = append(s.frames, r.frames[key]...)
	if lacks {
		s.frames = append(s.frames, journal.RescueFrame{Topic: key.Topic, Partition: key.Partition, Kind: journal.KindLost})
	}
}

// IsEmpty reports whether nothing was added.
func (s *Rescue) IsEmpty() bool { return len(s.frames) == 0 }

// Write replaces the rescue file of a directory durably, or removes it if nothing was added.
func (s *Rescue) Write(fsys vfs.FS, dir string) error {
	if s.IsEmpty() {
		return RemoveRescue(fsys, dir)
	}
	return journal.WriteRescue(fsys, dir, s.frames)
}

// SetAside copies durably, from a running journal into the rescue file, the durable appends of partitions
// that cannot write them into their segments. Partitions that the rescue file has already stay
// in it. It returns ErrFailed once the journal has failed.
func SetAside(fsys vfs.FS, dir string, j *Journal, partitions []Key) error {
	if len(partitions) == 0 {
		return nil
	}
	r, err := readRecovery(fsys, dir, State{Journal: true}, false, j)
	if err != nil {
		return err
	}
	if r.unsure {
		return errors.Join(r.damage, r.Close())
	}
	var s Rescue
	for key := range r.rescued {
		s.addFrames(r, key, r.lost[key])
	}
	for _, key := range partitions {
		if !r.rescued[key] {
			s.addFrames(r, key, false)
		}
	}
	return errors.Join(journal.WriteRescue(fsys, dir, s.frames), r.Close())
}

// DropRescued removes a partition from the rescue file, once its segments have everything.
func DropRescued(fsys vfs.FS, dir string, partition Key) error {
	return KeepRescued(fsys, dir, func(key Key) bool { return key != partition })
}

// KeepRescued removes from the rescue file the partitions for which keep returns false.
func KeepRescued(fsys vfs.FS, dir string, keep func(Key) bool) (err error) {
	r, err := ReadRecovery(fsys, dir, State{}, false)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	if r.unsure {
		return r.damage
	}
	var s Rescue
	dropped := false
	for key := range r.rescued {
		if keep(key) {
			s.addFrames(r, key, r.lost[key])
		} else {
			dropped = true
		}
	}
	if !dropped {
		return nil
	}
	return s.Write(fsys, dir)
}

// RemoveRescue removes the rescue file durably, if there is one.
func RemoveRescue(fsys vfs.FS, dir string) error {
	_, err := fsys.Stat(filepath.Join(dir, RescueFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return errors.Join(err, journal.RemoveRescue(fsys, dir))
}
