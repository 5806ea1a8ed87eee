package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/cluster/nodefile"
	"github.com/oncelog/oncelog/internal/cluster/raftlog"
	"github.com/oncelog/oncelog/internal/cluster/replica"
	"github.com/oncelog/oncelog/internal/store/datadir"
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
	// RolledBack is set if an unfinished copy from another node was undone.
	RolledBack bool
	// Torn has the lines of datadir.TornFile. Unless it is empty, the store may have parts of transactions.
	Torn []string
}

// tornLinesMax limits the lines of datadir.TornFile that an error repeats.
const tornLinesMax = 10

// Loss returns an error if the detached store in a directory lacks something that the node had acknowledged, or
// may have parts of transactions.
func (d Detached) Loss(dir string) error {
	var errs []error
	if d.Lost != nil {
		errs = append(errs, fmt.Errorf("what came after entry %d is lost, because the node's files were damaged: %w", d.Last, d.Lost))
	}
	if len(d.Damaged) > 0 {
		errs = append(errs, fmt.Errorf("%d partitions, such as %s, were damaged and may lack records", len(d.Damaged), d.Damaged[0]))
	}
	if len(d.Torn) > 0 {
		shown := d.Torn[:min(len(d.Torn), tornLinesMax)]
		errs = append(errs, fmt.Errorf("transactions may be incomplete. %s lists what is missing, and 'oncelog verify' reports damage until you remove it:\n  %s",
			filepath.Join(dir, datadir.TornFile), strings.Join(shown, "\n  ")))
	}
	return errors.Join(errs...)
}

// Detach makes the directory of a stopped member a plain store, with all entries of its Raft log. The store has whole
// transactions, unless the result says what is missing. If Detach is interrupted, call it again before anything else
// is done with the directory.
//
// Errors: ErrRefused if the directory is no member's or has no data, those of oncelog.Open.
func Detach(ctx context.Context, dir string, o oncelog.Options) (found Detached, err error) {
	if err := checkExists(dir, o); err != nil {
		return found, err
	}
	d, err := replica.OpenDir(dir, o)
	if err != nil {
		return found, err
	}
	if err = datadir.RefuseFailover(d.FS(), d.Path()); err == nil {
		found, err = detach(ctx, d)
	}
	if err != nil {
		err = fmt.Errorf("detach %s: %w", dir, err)
	}
	if vfs.IsFull(err) {
		err = fmt.Errorf("%w; free space, or copy the directory to a larger disk and detach the copy", err)
	}
	return found, errors.Join(err, d.Close())
}

// BackupStopped writes the plain store that Detach would make of a directory into a new one, and leaves the member
// as it is. The directory may be on a read-only file system.
//
// Errors: oncelog.ErrSnapshotTarget, those of Detach.
func BackupStopped(ctx context.Context, dir, to string, o oncelog.Options) (found Detached, err error) {
	if err := checkExists(dir, o); err != nil {
		return found, err
	}
	err = replica.BackupDir(ctx, dir, to, o, func(copied *replica.Dir) (err error) {
		found, err = detach(ctx, copied)
		return err
	})
	return found, err
}

// HasUnapplied reports whether dir is a stopped member whose Raft log has entries that its partitions lack. The
// cluster may have acknowledged them, because a follower learns of a commit after the client does.
func HasUnapplied(fsys vfs.FS, dir string) (bool, error) {
	state, err := nodefile.Read(fsys, filepath.Join(dir, replica.NodeFile))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil || !state.Begun {
		return false, err
	}
	root := datadir.Read(fsys, dir, "")
	if !root.Manifest.IsMember() {
		return false, nil
	}
	last, err := raftlog.LastData(fsys, filepath.Join(dir, replica.LogDir), originOf(state))
	return last > root.Checkpoints.Applied(), err
}

// RefuseUntracked returns an oncelog.ErrMember if only the node file shows that a stopped member may have parts of
// transactions.
func RefuseUntracked(fsys vfs.FS, dir string) error {
	if state, err := nodefile.Read(fsys, filepath.Join(dir, replica.NodeFile)); err == nil && state.MayBeTorn() {
		return datadir.RefuseCopying(dir)
	}
	return nil // reading the partitions does not depend on that file
}

var (
	errNoData = fmt.Errorf("%w: the node has no data, because it has not got any from its cluster yet; use another node or a backup", ErrRefused)
	errPlain  = fmt.Errorf("%w: the directory is a plain store already", ErrRefused)
)

// detachment is one call of detach.
type detachment struct {
	Detached
	dir     *replica.Dir
	state   nodefile.State
	resumed bool // an earlier call has applied the log, and was interrupted
	log     *raftlog.Log
}

func detach(ctx context.Context, dir *replica.Dir) (Detached, error) {
	if err := dir.CorrectManifest(); err != nil {
		return Detached{}, err
	}
	survey, err := dir.Survey()
	if err != nil {
		return Detached{}, err
	}
	d := &detachment{dir: dir, log: newLog(dir, 0, nil, nil)}
	defer d.log.Close() // it is closed before it is removed
	if err := d.readState(); err != nil {
		return Detached{}, err
	}
	if survey.Member {
		err = d.convert(ctx)
	} else {
		err = d.release(survey)
	}
	if err == nil {
		d.Torn, err = dir.Torn()
	}
	return d.Detached, err
}

// readState reads the node file, under its own name or under the one that it has during a detach.
func (d *detachment) readState() (err error) {
	if d.state, d.Lost, err = readState(d.dir); err != nil || !errors.Is(d.Lost, fs.ErrNotExist) {
		d.Term = d.state.Term
		return err
	}
	earlier, err := nodefile.Read(d.dir.FS(), filepath.Join(d.dir.Path(), datadir.DetachingFile))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil && !errors.Is(err, nodefile.ErrDamaged):
		return err
	}
	d.resumed = true
	d.Lost = nil
	d.Term = earlier.Term
	return nil
}

// release removes the files of a node from a plain store. An interrupted detach leaves them, and so does a founder
// that stops before its store has become a member's.
func (d *detachment) release(survey replica.Survey) error {
	switch {
	case errors.Is(d.Lost, fs.ErrNotExist):
		return errPlain
	case survey.Topics == 0 && !d.resumed:
		return errNoData
	case d.state.Begun:
		if err := d.addTorn("The manifest and " + datadir.AppliedFile + " are lost, so the Raft log was not applied."); err != nil {
			return err
		}
	}
	d.Lost = nil
	return datadir.EndDetach(d.dir.FS(), d.dir.Path())
}

// convert brings the partitions of a member to one instant, and makes it a plain store.
func (d *detachment) convert(ctx context.Context) (err error) {
	clean := datadir.Read(d.dir.FS(), d.dir.Path(), "").Clean
	if d.state.Begun {
		if d.Lost = d.log.Load(originOf(d.state)); d.Lost != nil && !errors.Is(d.Lost, raftlog.ErrDamaged) {
			return d.Lost
		}
	}
	if d.RolledBack, err = d.dir.RollBack(ctx, d.hasCommitted); err != nil {
		return err
	}
	r, err := d.dir.Open(nil)
	if err != nil {
		return err
	}
	// A failed detach must leave no clean mark after a crash, or the next one would take the partitions for whole.
	r.SetReplayEnd(math.MaxUint64)
	err = d.log.Fill(r.Applied()) // The log is forgotten before the store is closed, and a second detach needs these.
	if err == nil {
		err = d.applyLog(ctx, r)
	}
	if err == nil {
		err = d.recordDoubts(clean && !d.RolledBack)
	}
	if err == nil {
		err = d.log.Forget()
	}
	if err != nil {
		return errors.Join(err, r.Close(ctx))
	}
	r.SetReplayEnd(0)
	d.Last, d.Damaged = r.Applied(), r.Damaged()
	return r.Detach(ctx, int32(d.Term))
}

// hasCommitted reports whether the log has the entries after one index up to another, and knows them as committed.
func (d *detachment) hasCommitted(after, upTo uint64) bool {
	base, last := d.log.Bounds()
	return d.Lost == nil && base.Index <= after && upTo <= min(d.log.Progress().Commit, last.Index)
}

// applyLog applies the entries of the log as far as they can be read. If it cannot read on, it sets Lost.
func (d *detachment) applyLog(ctx context.Context, r *replica.Replica) error {
	store, err := r.Follower()
	if err != nil {
		return err
	}
	if r.Applied() == 0 && len(store.Topics()) == 0 {
		return errNoData
	}
	_, last := d.log.Bounds()
	d.Term, d.Commit = max(d.Term, last.Term), max(d.log.Progress().Commit, r.Applied())
	// The node may have taken an offer before its copy. Only the node file shows that until the next log has begun.
	origin := d.state.OriginIndex
	if d.state.StoreBehind && origin > r.Applied() { // No entry of this log is needed for whole transactions.
		d.Commit = r.Applied()
		return nil
	}
	lacksOrigin := origin > r.Applied() && !d.state.Founds && !r.NeedsCopy() // An incomplete store reports itself.
	if d.Lost == nil && lacksOrigin {
		d.Lost = fmt.Errorf("the node has given up the entries %d to %d for a copy that it has not finished", r.Applied()+1, origin)
	}
	end := last.Index
	if int64(last.Term) < int64(r.LastEpoch()) { // A copy has brought a later term, which may have replaced the other entries.
		end = min(end, d.Commit)
	}
	for r.Applied() < end && !r.NeedsCopy() {
		entries, err := d.log.Entries(r.Applied()+1, end+1, applyBytes)
		if errors.Is(err, raftlog.ErrNoRoom) {
			return err
		}
		if err != nil {
			if d.Lost == nil {
				d.Lost = fmt.Errorf("the entries %d to %d: %w", r.Applied()+1, end, err)
			}
			return nil
		}
		for _, e := range entries {
			if err := r.Apply(ctx, e.GetIndex(), raftlog.Content(e)); err != nil {
				return err
			}
		}
	}
	return nil
}

// recordDoubts records why the partitions may not be as of one instant, as far as the store does not know that
// itself. After an unclean stop each partition ends at its own last checkpoint, until the entries are applied.
func (d *detachment) recordDoubts(clean bool) error {
	switch {
	case d.state.MayBeTorn():
		return d.addTorn("The node had lost its Raft log, or an earlier release was copying from another node. " +
			"It has not been in sync since, so any partition may lack records that belong to transactions in the others.")
	case d.Lost != nil && !clean:
		return d.addTorn("The node was not stopped cleanly, and its Raft log is damaged or lost. " +
			"Any partition may lack its newest records, which may belong to transactions in the others.")
	}
	return nil
}

func (d *detachment) addTorn(line string) error {
	return datadir.AddTorn(d.dir.FS(), d.dir.Path(), line)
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
