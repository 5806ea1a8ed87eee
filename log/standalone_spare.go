package log

import (
	"errors"

	"github.com/oncelog/oncelog/internal/partition/logdir"
	"github.com/oncelog/oncelog/internal/vfs"
)

// This file uses the space that a log which stores its own points reserves for a full disk; see logdir.Spare.
// Recovery gets all of that space, and a pass that raises the log start gets it when a step finds no other.

// openSpare is the first step of a recovery. If the caller keeps the points from now on, it frees the space for good.
func (p *loader) openSpare() error {
	l := p.log
	switch {
	case p.pointsFile == nil:
		return nil
	case p.given.keepsPoints():
		return logdir.RemoveSpare(p.source.FS, l.o.Dir)
	}
	spare, err := logdir.OpenSpare(l.alone.lock)
	l.alone.spare.Store(spare)
	return err
}

// withReserve runs a step that is needed to free space. After ErrNoSpace it repeats the step with the space that the
// store or the log itself has reserved. The caller must call regainSpare after its last step.
func (l *Log) withReserve(do func() error) error {
	return l.withSpare(func() error { return l.o.Workers.withReserve(do) })
}

// withSpare is withReserve with the log's own space only.
func (l *Log) withSpare(do func() error) error {
	for tries := 1; ; tries++ {
		err := do()
		if !vfs.IsFull(err) || tries == reserveTries {
			return err
		}
		released, releaseErr := l.alone.spare.Load().Release()
		if releaseErr != nil {
			return errors.Join(err, releaseErr)
		}
		if !released {
			return err
		}
	}
}

// regainSpare reserves the log's own space again. Whatever it does not get, the next pass of retention tries again.
func (l *Log) regainSpare() {
	if err := l.alone.spare.Load().Regain(); err != nil {
		l.reportMaintenance(logdir.SpareName, err)
	}
}
