package oncelog

import (
	"context"

	"github.com/oncelog/oncelog/internal/catalog"
)

// ErrSnapshotTarget: the target of a snapshot is invalid, because it exists already or is
// inside the store's own directory. The text says what to do.
var ErrSnapshotTarget = catalog.ErrSnapshotTarget

// Snapshot copies the store into a new directory while it is in use. The copy has what readers
// could see at one instant, over all partitions: a prefix of what was published, with the
// producers, transactions and committed offsets at that time. A transaction is complete in the
// copy, or ongoing. The copy is a data directory that was closed cleanly: oncelog and Kafka can
// open it.
//
// Segments that are not written any more are shared with the copy, by reflinks or hard links,
// if the file system supports that. The others are copied. Appends continue meanwhile. Space of
// records that are deleted while the copy is made is freed when it is done.
//
// dir must not exist, or be empty. The copy is complete and durable when Snapshot returns nil.
// It is written to dir+".partial" first, which Snapshot removes if it fails or ctx ends. A
// topic that is deleted meanwhile may be missing in the copy. A damaged partition is copied as
// it is, is damaged in the copy too, and is reported by EventPartitionRefused.
//
// A store that is open read-only can be copied too. docs/how-to/backup.md describes the copy if
// another process writes to it. A follower of a cluster first catches up with its leader, and
// returns cluster.ErrNoLeader if it cannot.
//
// Errors: ErrSnapshotTarget, ErrNoSpace, ErrClosed, that of ctx, those of the file
// system.
func (s *Store) Snapshot(ctx context.Context, dir string) error {
	_, err := s.catalog.Snapshot(ctx, dir)
	return err
}
