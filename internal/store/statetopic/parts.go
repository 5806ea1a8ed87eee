package statetopic

import (
	"math"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/staterecord"
	"github.com/oncelog/oncelog/log"
)

// Count returns how many partitions a state topic has that Kafka made, or 0 if that is not known,
// from what the log directories contain. It is proven if more supports it than that nothing
// contradicts. t has the partitions that are here, and as Total the number that an earlier opening
// found. named has the state partitions in the checkpoint files. logOf returns nil for a partition
// that cannot be read.
func Count(t Topic, named []topic.Partition, logOf func(topic.Partition) *log.Log) (total int32, proven bool) {
	s := parts{Stored: t.Total}
	for _, index := range t.Here {
		s.Here = append(s.Here, part{index, logOf(topic.Partition{Topic: t.Name, Index: index})})
	}
	s.addNamed(t.Name, named)
	return s.count()
}

// part is a partition of a state topic that is present.
type part struct {
	Index int32
	Log   *log.Log // nil if it cannot be read
}

// parts is what the log directories contain of a state topic.
type parts struct {
	Here   []part // by index
	Stored int32  // number that an earlier opening found; 0: none

	other int32 // least number of the other state topic, which mostly has as many
}

// addNamed adds the partitions that checkpoint files name: those of the topic were present
// when the directory was last in use.
func (s *parts) addNamed(name string, named []topic.Partition) {
	for _, tp := range named {
		if tp.Topic != name {
			if tp.Topic == topic.ConsumerOffsets || tp.Topic == topic.TransactionState {
				s.other = max(s.other, tp.Index+1)
			}
			continue
		}
		i, here := slices.BinarySearchFunc(s.Here, tp.Index, func(p part, index int32) int { return int(p.Index - index) })
		if !here {
			s.Here = slices.Insert(s.Here, i, part{Index: tp.Index})
		}
	}
}

func (s *parts) count() (total int32, proven bool) {
	if len(s.Here) == 0 {
		return s.Stored, s.Stored > 0
	}
	e := evidence{least: s.Here[len(s.Here)-1].Index + 1, stored: s.Stored, other: s.other}
	e.gaps = len(s.Here) < int(e.least)
	for _, most := range [...]int64{evidenceBytes, math.MaxInt64} { // mostly the first is enough
		e.distances = e.distances[:0]
		for _, p := range s.Here {
			e.gather(p, most, max(evidenceIDs/len(s.Here), evidenceIDsEach))
		}
		if total, proven = e.total(); total > 0 {
			break
		}
	}
	return total, proven
}

// gather adds up to count ids of a partition, from its first bytes. It passes over what
// cannot be read: the other ids are evidence enough.
func (e *evidence) gather(p part, bytes int64, count int) {
	if p.Log == nil {
		return
	}
	f := p.Log.Frontiers()
	seen := map[int32]bool{}
	for at := f.LogStart; at < f.HighWatermark && bytes > 0 && len(seen) < count; {
		fetched, err := p.Log.Read(at, log.ReadOptions{BytesMax: evidenceBytes})
		if err != nil {
			return
		}
		size := len(fetched.Bytes())
		for b := range fetched.Batches() {
			collectHashes(seen, p.Log.Partition().Topic, b, count)
		}
		at, bytes = fetched.NextOffset(), bytes-int64(size)
		if fetched.Close(); size == 0 {
			break
		}
	}
	for hash := range seen {
		e.add(hash, p.Index)
	}
}

// collectHashes adds the hashes of the ids in a batch, until there are count.
func collectHashes(seen map[int32]bool, name string, b batch.Batch, count int) {
	var r Reader
	defer r.Records.Close()
	_ = r.Batch(b, 0, func(b batch.Batch, record *batch.Record) error {
		if id, ok := placingID(name, record.Key); ok && !b.IsControl() && len(seen) < count {
			seen[Hash(id)] = true
		}
		return nil
	}) // what cannot be read is no evidence
}

// placingID returns the text whose hash selects the partition for a key of a state topic.
func placingID(name string, key []byte) (id string, ok bool) {
	if name != topic.ShareGroupState {
		return KeyID(key)
	}
	_, k, err := staterecord.ReadKey(key)
	return k.String(), err == nil
}
