package replica

import "github.com/oncelog/oncelog/internal/store/catalog"

// PartitionKey identifies a partition on all nodes. A later topic with the same name has other keys.
type PartitionKey = catalog.PartitionKey

// Settled returns the offset below which the member had cleaned a partition at least one TombstoneAge
// ago, or with forCommits one age of the markers of commits. It waits for no other call.
func (r *Replica) Settled(key PartitionKey, forCommits bool) (int64, error) {
	return r.member.Settled(key, forCommits)
}
