package groups

import (
	"context"
	"errors"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/refusal"
)

// The store keeps groups, their offsets and the progress of share groups in memory. When they are at Options.Limit,
// the coordinator refuses new groups and new offsets. Existing offsets can still be committed, also in transactions,
// whose pending offsets may take a quarter of the limit on top. Share groups may take half of the limit, because
// their memory also counts as that of members, which other groups need for a rebalance.
//
// Without that limit, the memory may grow by Options.StoredMax after each start.

const storedAdvice = "delete groups, lower offsets.retention.minutes, or raise the memory limit or oncelog.groups.max.bytes"

var (
	errGroupsStored = refusal.AtLimit(refusal.Groups, errorcode.CoordinatorNotAvailable,
		"groups and their offsets use all the memory that they may; "+storedAdvice)
	// errOffsetsStored is not retried, because a consumer that repeats its commit would stop without a message.
	errOffsetsStored = refusal.AtLimit(refusal.Groups, errorcode.InvalidCommitOffsetSize, errGroupsStored.Text)
	errOffsetsBusy   = refusal.AtLimit(refusal.Groups, errorcode.CoordinatorNotAvailable,
		"offsets that wait for a flush or for the end of a transaction use all the memory that they may; try again")
	errSharesStored = refusal.AtLimit(refusal.Groups, errorcode.CoordinatorNotAvailable,
		"share groups use all the memory that they may; delete share groups, or raise the memory limit or oncelog.groups.max.bytes")
)

// room says what the store has no memory for.
type room struct {
	forNew     error // refuses an offset that takes more memory; if it is set, new groups are refused too
	forPending error // refuses any offset of a transaction
}

// room returns what the store has no memory for now.
func (c *Coordinator) room() (r room) {
	limit := c.limit()
	if limit == 0 {
		if fullAt := c.FullAt(); fullAt > 0 && c.storedBytes() > fullAt {
			r.forNew = errOffsetsStored
		}
		return r
	}
	<-c.loaded // Until then, the store would seem to have less than it has.
	u, shares := c.offsets.Usage(), c.shares.MemoryBytes()
	if u.Tables+u.Unread+shares <= limit {
		return r
	}
	u = c.offsets.ExactUsage(c.ctx)
	switch stored := u.Tables + shares; {
	case stored-u.Pending > limit:
		r.forNew = errOffsetsStored
	case stored+u.Unread > limit:
		r.forNew = errOffsetsBusy
	default:
		return r
	}
	if u.Pending+u.Unread > limit/4 {
		r.forPending = errOffsetsBusy
	}
	return r
}

// isFull reports whether there is no memory for new groups.
func (c *Coordinator) isFull() bool { return c.room().forNew != nil }

// FullAt returns the memory of the store's groups and offsets above which new ones are refused if there is no
// Options.Limit. It is 0 until KeepLoaded has read the store.
func (c *Coordinator) FullAt() int64 { return c.fullAt.Load() }

// storedBytes returns the memory that the store has for groups, their offsets, and the progress of share groups.
func (c *Coordinator) storedBytes() int64 { return c.offsets.MemoryBytes() + c.shares.MemoryBytes() }

// sharesAreFull reports whether there is no memory for the progress of a share group in further partitions.
func (c *Coordinator) sharesAreFull() bool {
	limit := c.limit()
	if limit == 0 {
		return false
	}
	<-c.loaded
	return c.shares.MemoryBytes() > limit/2
}

// metadataFree is how many bytes of metadata an offset may have however full the memory is.
const metadataFree = 64

// checkRoom returns an error unless there is room for an offset, or it replaces one that takes about as much memory.
func (c *Coordinator) checkRoom(ctx context.Context, r room, by *Commit, o *oncelog.OffsetCommit) error {
	if r.forNew == nil {
		return nil
	}
	before, err := c.store.Groups().Fetch(ctx, nil, by.Group, []oncelog.TopicPartition{o.Partition}, false)
	switch {
	case err != nil:
		return err
	case before[0].Offset < 0 || len(o.Metadata) > max(len(before[0].Metadata), metadataFree):
		return r.forNew
	case by.Transactional:
		return r.forPending
	}
	return nil
}

// noteOverLimit counts and logs a commit if a limit has refused any of its offsets.
func (c *Coordinator) noteOverLimit(by *Commit) {
	for _, err := range by.Errs {
		if errors.Is(err, oncelog.ErrTooManyProducers) {
			err = refusal.ErrProducers
		}
		if err == errOffsetsStored || err == errOffsetsBusy || err == refusal.ErrProducers {
			c.logRefusal(by.Client, by.Group, err)
			return
		}
	}
}
