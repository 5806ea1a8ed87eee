package offsets

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/oncelog/oncelog/batch"
)

// backlog is an upper bound of the memory that the appended batches will take when the table has read them. It keeps
// two sums instead of a list: the older one is dropped when the table has passed its end, and the newer one then
// takes its place.
type backlog struct {
	bytes atomic.Int64 // of both sums

	mu           sync.Mutex // leaf
	older, newer backlogSum
}

type backlogSum struct{ bytes, end int64 }

// add counts a batch that ends at a log offset.
func (u *backlog) add(b batch.Batch, end int64) {
	bytes := int64(len(b)) + memoryOfGroup + memoryOfOffset*int64(b.RecordCount())
	u.mu.Lock()
	defer u.mu.Unlock()
	u.newer = backlogSum{u.newer.bytes + bytes, end}
	u.bytes.Add(bytes)
}

// drop removes the batches that end at or before a log offset.
func (u *backlog) drop(read int64) {
	if u.bytes.Load() == 0 {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	for range 2 {
		if u.older.end <= read {
			u.bytes.Add(-u.older.bytes)
			u.older, u.newer = u.newer, backlogSum{}
		}
	}
}

// Usage is the memory of the tables, in bytes.
type Usage struct {
	Tables  int64 // as MemoryBytes
	Pending int64 // the part of Tables that is for offsets of ongoing transactions
	Unread  int64 // the most that appended records will add
}

// Usage returns the memory of the tables. It reads nothing and takes no lock.
func (s *Store) Usage() (u Usage) {
	if list := s.partitions.Load(); list != nil {
		for _, p := range *list {
			u.Tables += p.memoryBytes.Load()
			u.Pending += p.pendingBytes.Load()
			u.Unread += p.backlog.bytes.Load()
		}
	}
	return u
}

// ExactUsage is Usage after reading the partitions that have unread records or ongoing transactions. Unread then has
// only records that are not durable yet. A partition that cannot be read counts as it was.
func (s *Store) ExactUsage(ctx context.Context) Usage {
	if list := s.partitions.Load(); list != nil {
		for _, p := range *list {
			if p.backlog.bytes.Load() == 0 && p.pendingBytes.Load() == 0 {
				continue
			}
			if _, err := s.follow(ctx, p); err == nil {
				p.mu.Unlock()
			}
		}
	}
	return s.Usage()
}
