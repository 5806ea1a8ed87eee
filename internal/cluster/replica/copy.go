package replica

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/vfs"
)

// Limits of the messages of a copy.
const (
	RequestBytesMax = 4 << 10
	AnswerBytesMax  = catalog.AnswerBytesMax
)

// Peer sends a request to the Source of another node, and returns its answer. It may wait, to limit
// the rate of a copy. The answer is used until the next call.
type Peer = catalog.Peer

// AsksForMore reports whether a request continues the answer to an earlier one. It may be sent before its turn.
func AsksForMore(request []byte) bool { return catalog.AsksForMore(request) }

// Source answers the requests of one target: Answer(ctx, request) returns the answer, which is valid
// until the next call, and has any error in it. Until Close it keeps retention and compaction from
// removing the files that the target still needs.
type Source = catalog.Source

// Source returns the source of a copy. The member may have any role. Partitions are as of one instant
// only if it has caught up since it was opened or healed, which a backup needs.
func (r *Replica) Source() *Source { return r.member.Source() }

// Copy gives a follower all that the source had applied when the copy began, durably, and returns the
// index of that entry. A partition gets the batches after its end. It is replaced whole if it is
// damaged, or if the source has deleted or compacted some of these.
//
// After an error or a crash, what was copied is kept: check Err, and call Copy again.
//
// Errors: ErrBehind, ErrOtherCluster, those of the peer and of the file system.
func (r *Replica) Copy(ctx context.Context, p Peer) (index uint64, err error) {
	if index, err = r.member.Copy(ctx, p); err != nil {
		return 0, err
	}
	return index, r.stores.Refresh(ctx)
}

// Heal repairs the Damaged partitions of a follower. It restores damaged and lost batches in place from
// those that are intact on the source. A partition for which that is not enough is replaced whole, if
// it is sound there. Applied does not move.
//
// Errors: ErrDamaged if some are left, which another source may be able to repair; those of Copy.
func (r *Replica) Heal(ctx context.Context, p Peer) error { return r.healer.Heal(ctx, p) }

// HasUnopened reports whether a damaged partition could not be opened, and can still be restored in
// place. That ends with the first entry for it that Apply gets.
func (r *Replica) HasUnopened() bool { return r.member.HasUnopened() }

// Restored returns how many batches Heal has restored in place since Open.
func (r *Replica) Restored() int64 { return r.healer.Restored() }

const (
	// backupAttempts limits how often a backup continues after its source has failed.
	backupAttempts = 10
	// restartMax is how long a backup waits for such a source to answer again.
	restartMax = 30 * time.Second
)

// awaitSource waits until a source that has failed answers again, as it does after a restart.
func awaitSource(ctx context.Context, p Peer) error {
	deadline := time.Now().Add(restartMax)
	for {
		_, err := p.Cluster(ctx)
		if err == nil {
			return nil
		}
		if !time.Now().Before(deadline) {
			return fmt.Errorf("it has not come back within %v, so start it or back up another node: %w", restartMax, err)
		}
		if err := wait.Sleep(ctx, time.Second); err != nil {
			return err
		}
	}
}

// Backup copies what a source has into a new directory, as a plain store. It is written as
// Store.Snapshot writes one. If the source fails and then answers again, as after a restart, the
// backup keeps what it has, and continues to a later instant.
//
// Errors: oncelog.ErrSnapshotTarget; ErrDamaged if the source is; those of Copy.
func Backup(ctx context.Context, p Peer, dir string, o oncelog.Options) error {
	id, err := p.Cluster(ctx)
	if err == nil {
		err = checkOptions(&o)
	}
	if err != nil {
		return fmt.Errorf("back up to %s: %w", dir, err)
	}
	d := &Dir{options: o, fs: o.FS}
	if d.fs == nil {
		d.fs = vfs.Machine()
	}
	return catalog.WriteCopy(d.fs, dir, func(partial string, lock *datadir.Lock) error {
		d.path, d.lock = partial, lock
		if err := d.Join(id); err != nil {
			return err
		}
		r, err := d.Open(nil)
		if err != nil {
			return err
		}
		_, err = r.member.CopyAsBackup(ctx, p)
		for attempts := 1; errors.Is(err, catalog.ErrSourceFailed) && attempts < backupAttempts; attempts++ {
			if silent := awaitSource(ctx, p); silent != nil {
				err = fmt.Errorf("%w; %w", err, silent)
				break
			}
			_, err = r.member.CopyAsBackup(ctx, p)
		}
		if damaged := r.Damaged(); err == nil && len(damaged) > 0 {
			err = fmt.Errorf("%w: %d partitions of the source are damaged, such as %s; back up another node", ErrDamaged, len(damaged), damaged[0])
		}
		if err != nil {
			return errors.Join(err, r.Close(context.WithoutCancel(ctx)))
		}
		return r.Detach(context.WithoutCancel(ctx), 0)
	})
}
