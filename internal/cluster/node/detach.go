package node

import (
	"context"
	"errors"
	"fmt"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/cluster/raftlog"
	"github.com/oncelog/oncelog/internal/cluster/replica"
	"github.com/oncelog/oncelog/internal/vfs"
)

// Detached describes what Detach has found.
type Detached struct {
	Term   uint64 // the last one that the node knew
	Commit uint64 // the entries up to this one were known to be committed
	Last   uint64 // the store has the entries up to this one; those above Commit were applied unconfirmed
	// Lost is why entries that the node had are not in the store, or nil.
	Lost error
	// Damaged has the partitions that the node had not healed. They may lack records.
	Damaged []oncelog.TopicPartition
}

// Detach makes the directory of a stopped member a plain store, with all entries of its Raft log. If
// it is interrupted, call it again before anything else is done with the directory.
//
// Errors: ErrRefused if the directory is no member's or lacks a copy, those of oncelog.Open.
func Detach(ctx context.Context, dir string, o oncelog.Options) (found Detached, err error) {
	if err := checkExists(dir, o); err != nil {
		return found, err
	}
	d, err := replica.OpenDir(dir, o)
	if err != nil {
		return found, err
	}
	if found, err = detach(ctx, d); err != nil {
		err = fmt.Errorf("detach %s: %w", dir, err)
	}
	return found, errors.Join(err, d.Close())
}

func detach(ctx context.Context, d *replica.Dir) (found Detached, err error) {
	if survey, err := d.Survey(); err != nil {
		return found, err
	} else if !survey.Member {
		return found, fmt.Errorf("%w: the directory is a plain store already", ErrRefused)
	}
	state, lost, err := readState(d)
	if err != nil {
		return found, err
	}
	log := newLog(d, 0, nil)
	defer log.Close() // it is closed before it is removed
	if found.Lost = lost; state.Begun {
		if found.Lost = log.Load(originOf(state)); found.Lost != nil && !errors.Is(found.Lost, raftlog.ErrDamaged) {
			return found, found.Lost
		}
	}
	r, err := d.Open(nil)
	if err != nil {
		return found, err
	}
	_, last := log.Bounds()
	found.Term, found.Commit = max(state.Term, last.Term), max(log.Progress().Commit, r.Applied())
	if r.NeedsCopy() || r.Applied() == 0 {
		err = fmt.Errorf("%w: the node has not completed a copy of the store; detach another one", ErrRefused)
	} else {
		lost, err = applyAll(ctx, r, log)
	}
	if err = errors.Join(err, log.Close()); err != nil {
		return found, errors.Join(err, r.Close(ctx))
	}
	if found.Last, found.Damaged = r.Applied(), r.Damaged(); found.Lost == nil {
		found.Lost = lost
	}
	return found, r.Detach(ctx, int32(found.Term))
}

// applyAll applies the entries of a log as far as they can be read, and returns why it could not
// read on.
func applyAll(ctx context.Context, r *replica.Replica, log *raftlog.Log) (lost, err error) {
	for _, last := log.Bounds(); r.Applied() < last.Index; {
		entries, lost := log.Entries(r.Applied()+1, last.Index+1, applyBytes)
		if lost != nil {
			return fmt.Errorf("the entries %d to %d: %w", r.Applied()+1, last.Index, lost), nil
		}
		for _, e := range entries {
			if err := r.Apply(ctx, e.GetIndex(), raftlog.Content(e)); err != nil {
				return nil, err
			}
		}
	}
	return nil, nil
}

// checkExists keeps a wrong path from being created.
func checkExists(dir string, o oncelog.Options) error {
	fsys := o.FS
	if fsys == nil {
		fsys = vfs.Machine()
	}
	_, err := fsys.Stat(dir)
	return err
}
