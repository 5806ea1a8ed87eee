package txn

import (
	"unsafe"

	"github.com/oncelog/oncelog/internal/partition/topic"
)

// entryBytes is the memory of an id without its name and partitions: the entry, and its places in
// the shard and among the deadlines.
const entryBytes = int(unsafe.Sizeof(entry{})) + 96

// MemoryBytes returns an estimate of the memory that the transactional ids take. It iterates over all ids.
func (c *Coordinator) MemoryBytes() (n int64) {
	c.each(func(e *entry) {
		n += int64(entryBytes + len(e.id) + cap(e.t.Partitions)*int(unsafe.Sizeof(topic.Partition{})))
		if p := e.t.twoPhase; p != nil {
			n += int64(unsafe.Sizeof(*p)) + int64(len(p.committed.id)+len(p.aborted.id)+len(p.prepared)+cap(p.extents)*int(unsafe.Sizeof(extent{})))
		}
	})
	return n
}
