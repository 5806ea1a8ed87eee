package replica

import (
	"context"

	"github.com/oncelog/oncelog/internal/store/catalog"
)

// PartitionKey identifies a partition on all nodes. A later topic with the same name has other keys.
type PartitionKey = catalog.PartitionKey

// Settled returns the offset below which the member had cleaned a partition at least one TombstoneAge
// ago, or with forCommits one age of the markers of commits. It waits for no other call.
func (r *Replica) Settled(key PartitionKey, forCommits bool) (int64, error) {
	return r.member.Settled(key, forCommits)
}

// CompactAll cleans all compacted partitions now, including their active segments.
func (r *Replica) CompactAll(ctx context.Context) error { return r.stores.Catalog().CompactAll(ctx) }

// Erase erases now the removed records that are due.
func (r *Replica) Erase(ctx context.Context) { r.stores.Catalog().Erase(ctx) }
