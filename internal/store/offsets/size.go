package offsets

import "github.com/oncelog/oncelog/internal/store/statetopic"

// size counts the bytes of the parts of a table whose length varies.
type size struct {
	names         int // of the groups
	keys          int // the group and the topic in the key of each entry, the group in that of each other record
	values        int // metadata of offsets; what follows the group in other records
	pendingValues int // the part of values that is the metadata of pending offsets
}

// What things take beside the parts that size counts, rounded up.
const (
	memoryOfGroup  = 200
	memoryOfOffset = 160
	memoryOfRecord = 400
	logOfRecord    = 64
)

// memoryBytes returns about how much memory the table takes.
func (t *table) memoryBytes() int64 {
	return int64(t.size.names + t.size.values + memoryOfGroup*len(t.groups) + memoryOfOffset*(t.offsets+t.pending) + memoryOfRecord*t.records)
}

// pendingBytes returns the part of memoryBytes that is for pending offsets.
func (t *table) pendingBytes() int64 { return int64(t.size.pendingValues + memoryOfOffset*t.pending) }

// live returns what the current records take in the log.
func (t *table) live() statetopic.Live {
	records := t.offsets + t.records
	return statetopic.Live{Records: records, Bytes: int64(t.size.keys + t.size.values + logOfRecord*records)}
}

// MemoryBytes returns about how much memory the tables take, with what they have read so far. It
// reads nothing and takes no lock.
func (s *Store) MemoryBytes() (n int64) {
	if list := s.partitions.Load(); list != nil {
		for _, p := range *list {
			n += p.memoryBytes.Load()
		}
	}
	return n
}
