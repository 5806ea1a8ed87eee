package broker

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/txn"
)

// storedLeast is the lowest value of storedMax: some 400 000 offsets.
const storedLeast = 64 << 20

// storedMax returns how much memory clients may add to the store in groups and offsets, and again
// in transactional ids. It applies where Options.Limits sets no limit. What the store has at the start
// does not count.
func (o *Options) storedMax() int64 {
	const most = 1 << 60 // a sum with it does not overflow
	return min(max(int64(o.MemoryMax), storedLeast), most)
}

// transactionalIDs limits the memory of transactional ids. Measuring it takes time in proportion to
// their number. So each InitProducerId counts as a new id, until that sum reaches the limit.
type transactionalIDs struct {
	// Set by init.
	coordinator *txn.Coordinator
	fullAt      int64 // without a limit

	mu sync.Mutex // before the locks of the coordinator
	// Guarded by mu.
	bytes    int64 // the last measurement, and what was admitted since
	measured time.Time
}

const (
	idBytes      = 512 // more than an id takes beside its name
	measurePause = time.Second
)

var errIDsMemory = refusal.AtLimit(refusal.TransactionalIDs, errorcode.CoordinatorNotAvailable,
	"transactional ids use all the memory that they may; "+
		"lower transactional.id.expiration.ms, or raise the memory limit or oncelog.transactional.ids.max.bytes")

// init sets by how many bytes the ids may grow.
func (l *transactionalIDs) init(c *txn.Coordinator, growth int64) {
	l.coordinator, l.bytes = c, c.MemoryBytes()
	l.fullAt = l.bytes + growth
}

// take reports whether there is room for a new id, and counts it then. limit is 0 if there is none.
func (l *transactionalIDs) take(id string, limit int64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	fullAt := cmp.Or(limit, l.fullAt)
	if l.bytes > fullAt && time.Since(l.measured) >= measurePause {
		l.bytes, l.measured = l.coordinator.MemoryBytes(), time.Now()
	}
	if l.bytes > fullAt {
		return false
	}
	l.bytes += int64(idBytes + len(id))
	return true
}

// admitID returns an error for a new transactional id if there is no memory for it or for its producer.
func (r *role) admitID(ctx context.Context, id string) error {
	refused := r.admitProducer()
	if refused == nil && !r.ids.take(id, int64(r.limits().TransactionalIDBytes)) {
		refused = errIDsMemory
	}
	if refused == nil {
		return nil
	}
	_, err := r.ids.coordinator.Describe(ctx, id)
	if errors.Is(err, txn.ErrUnknownID) {
		return refused
	}
	return err
}
