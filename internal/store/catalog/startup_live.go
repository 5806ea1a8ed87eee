package catalog

import (
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/log"
)

// suspects has the places at which the reads of a read-only startup have found damage. If another
// process writes, the files are read at different moments, and sound ones may not fit together.
type suspects map[suspect]bool

type suspect struct {
	partition   topic.Partition
	file        string
	pos, offset int64
}

// confirm returns wal.ErrBusy if a partition is refused for damage that no earlier read has found.
// The caller then reads the directory again.
func (s suspects) confirm(list []*partition) (err error) {
	for _, p := range list {
		if !errors.Is(p.err, log.ErrCorrupt) {
			continue
		}
		at := suspect{partition: p.Partition}
		if d, ok := errors.AsType[*log.CorruptionError](p.err); ok {
			at.file, at.pos, at.offset = d.File, d.Pos, d.Offset
		}
		if !s[at] {
			s[at], err = true, fmt.Errorf("%w: %s seems damaged at another place each time", wal.ErrBusy, p.Partition)
		}
	}
	return err
}

// readConfirmed is read, with the check of confirm if another process may be writing.
func (s *startup) readConfirmed() error {
	err := s.read()
	if err == nil && s.c.o.ReadOnly && !s.c.found.Clean {
		err = s.suspects.confirm(s.c.all())
	}
	return err
}

// mayBeRunning reports whether an error of a read-only startup may be caused by another
// process that writes: journal, mapped file and segments were read one after the other.
func mayBeRunning(err error) bool {
	_, foreign := errors.AsType[*log.ForeignWriterError](err)
	damaged, _ := errors.AsType[*wal.SlotError](err)
	return foreign || damaged != nil || errors.Is(err, wal.ErrBusy) || errors.Is(err, ErrJournalMissing) || errors.Is(err, ErrTailMissing)
}

// changedMeanwhile reports whether an error may be caused by another process that writes:
// files disappear when segments are deleted, and shrink when they are sealed, and a truncation
// may make the recovery point that was read too high. It reads the points again.
func (s *startup) changedMeanwhile(tp topic.Partition, err error) bool {
	c := s.c
	moved := errors.Is(err, fs.ErrNotExist) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
	if !moved && !errors.Is(err, log.ErrCorrupt) || c.manifest.IsMember() {
		return false
	}
	now, flaws := datadir.ReadCheckpoints(c.fs, c.dir)
	if flaws.Unreadable() != nil {
		return false
	}
	old, next := c.checkpoints.Get(tp), now.Get(tp)
	// A higher point is newer than the journal that was read, and than the other partitions.
	next.RecoveryPoint = min(next.RecoveryPoint, old.RecoveryPoint)
	c.checkpoints.Add(tp, next)
	return moved || now.Get(tp) != old
}

// sameFiles returns an error if journal or mapped file are in use now, and neither was when
// the manifest was read: then each log was read at another moment. So it does if a directory
// belongs to another topic, and its own topic was deleted meanwhile.
func (s *startup) sameFiles(m *datadir.Manifest) error {
	now, err := datadir.ReadManifest(s.c.fs, s.c.dir)
	if err != nil {
		return err
	}
	if m.InUse == (datadir.InUse{}) && now.InUse != m.InUse {
		return fmt.Errorf("%w: its store began to write", wal.ErrBusy)
	}
	for i := range s.members {
		one := &s.members[i]
		if one.Missing || !errors.Is(one.Err, datadir.ErrPartitionMissing) {
			continue
		}
		was, listed := m.Find(one.Topic.Name)
		if is, stays := now.Find(one.Topic.Name); listed != stays || stays && now.Topics[is].ID != m.Topics[was].ID {
			return fmt.Errorf("%w: topic %s was deleted and created again", wal.ErrBusy, one.Topic.Name)
		}
	}
	return nil
}

// compactedBeyond returns wal.ErrBusy if another process has cleaned a partition beyond the end that
// this read-only store found. The store would lack records, and the newer ones too.
func (s *startup) compactedBeyond() error {
	c := s.c
	for _, p := range c.all() {
		if p.log == nil || !own(p.log).CompactedBeyondEnd() {
			continue
		}
		if now, _ := datadir.ReadCheckpoints(c.fs, c.dir); now.Get(p.Partition).RecoveryPoint > c.checkpoints.Get(p.Partition).RecoveryPoint {
			return fmt.Errorf("%w: %s was compacted meanwhile", wal.ErrBusy, p.Partition)
		}
	}
	return nil
}
