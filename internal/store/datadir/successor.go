package datadir

import (
	"math"
	"math/rand/v2"

	"github.com/oncelog/oncelog/internal/partition/topic"
)

// SuccessorProperty marks the manifest of a successor until that store reserves its first producer ids.
const SuccessorProperty = "producer_ids.skip"

// Succeeding returns the manifest of a successor, which is a store that may take the place of its original: a backup, a
// detached node, a store that was restored from its bucket, or one whose manifest was rebuilt. A successor may lack the
// newest records, and the clients of the original may still be running. So it does three things:
//
//   - It fences the original's transactional producers, which could otherwise commit the part of a transaction that
//     it has. The transaction log counts as lost, so the first startup aborts the ongoing transactions, and gives the
//     transactional ids new producer ids. Prepared transactions stay as they are.
//   - It removes the members of its groups, which could otherwise skip the new records at the offsets that they have
//     read in the original. The topic of the groups counts as lost for that.
//   - It skips producer ids, because the batches of two producers with one id would count as retries of each other.
//
// The ids are skipped when the successor first reserves some, because its files may be copied several times before that,
// and because its logs may have ids above the reserved ones. They are also skipped here, for the releases up to 0.12.0,
// which ignore SuccessorProperty.
func (m *Manifest) Succeeding() *Manifest {
	next, _ := m.WithLost(func(t *Topic) bool {
		return t.Lost || t.Name == topic.TransactionState || t.Name == topic.ConsumerOffsets
	})
	if m.IDs == (IDRange{}) { // The original may have begun at 0 or at KafkaIDs since.
		next.IDs.First = SkipIDs(KafkaIDs)
		next.IDs.End = next.IDs.First + 1
	} else {
		next.IDs.End = SkipIDs(m.IDs.End)
	}
	return next.WithProperties(map[string]string{SuccessorProperty: "true"})
}

// MustSkipIDs reports whether the manifest is that of a successor which has not reserved any producer ids yet.
func (m *Manifest) MustSkipIDs() bool { return m.Properties[SuccessorProperty] != "" }

// SkipIDs returns the producer id at which a successor continues, if its original would have continued at next.
//
// The distance is random, because a successor knows nothing of the other successors of its original. With a fixed
// distance, a backup that is restored twice would assign the same ids twice. A clock can be behind, or show the same
// time for two restores.
func SkipIDs(next int64) int64 {
	const (
		least  = 1 << 32 // more ids than the original assigns
		spread = 1 << 44 // small enough that hundreds of restores keep ids below 2⁵³, the limit of numbers in JSON
	)
	distance := least + rand.Int64N(spread)
	return next + min(distance, math.MaxInt64-next)
}
