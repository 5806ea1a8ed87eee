package groups

import (
	"context"
	"errors"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/refusal"
)

// Limit is the memory that groups, their offsets and the progress of share groups may take in the store, in bytes.
// Existing offsets can always be committed.
type Limit struct {
	// Bytes is where new groups are refused. If it is 0, the memory may grow by Options.StoredMax after each start.
	Bytes int64
	// Extra is what existing groups may take on top for further partitions. The pending offsets of transactions may
	// take as much again.
	Extra int64
	// Shares is the part of Bytes from which share groups get no further topics. They get a quarter more for
	// partitions that are added to their topics.
	Shares int64
}

// Consumers report PolicyViolation and InvalidCommitOffsetSize. After the other code they repeat their request without a
// message, so a client that starts must not get it for as many days as it takes for groups to expire.
var (
	errGroupsStored = refusal.AtLimit(refusal.Groups, errorcode.PolicyViolation,
		"groups and their offsets use all the memory that they may; "+refusal.Groups.Remedy())
	errOffsetsStored = refusal.AtLimit(refusal.Groups, errorcode.InvalidCommitOffsetSize, errGroupsStored.Text)
	errOffsetsBusy   = refusal.AtLimit(refusal.Groups, errorcode.CoordinatorNotAvailable,
		"offsets that wait for a flush or for the end of a transaction use all the memory that they may; try again")
	errSharesStored = refusal.AtLimit(refusal.Groups, errorcode.PolicyViolation,
		"share groups use all the memory that they may; "+refusal.Groups.Remedy())
	// errSharesRetry is errSharesStored for a running member, which may hold records of other topics.
	errSharesRetry = refusal.AtLimit(refusal.Groups, errorcode.CoordinatorNotAvailable, errSharesStored.Text)
)

// room says what the store has no memory for.
type room struct {
	forNew     error // refuses the offsets of new groups, and more metadata; if it is set, new groups are refused too
	forGrowth  error // refuses the offset of a further partition in an existing group
	forPending error // refuses any offset of a transaction
}

// room returns what the store has no memory for now.
func (c *Coordinator) room() (r room) {
	limit := c.limit()
	if limit.Bytes == 0 {
		if fullAt := c.FullAt(); fullAt > 0 && c.storedBytes() > fullAt {
			r.forNew, r.forGrowth = errOffsetsStored, errOffsetsStored
		}
		return r
	}
	<-c.loaded // Until then, the store would seem to have less than it has.
	u, shares := c.offsets.Usage(), c.shares.MemoryBytes()
	if u.Tables+u.Unread+shares <= limit.Bytes {
		return r
	}
	u = c.offsets.ExactUsage(c.ctx)
	beyond := func(most int64) error {
		switch stored := u.Tables + shares; {
		case stored-u.Pending > most:
			return errOffsetsStored
		case stored+u.Unread > most:
			return errOffsetsBusy
		}
		return nil
	}
	r.forNew = beyond(limit.Bytes)
	if r.forNew == nil {
		return r
	}
	r.forGrowth = beyond(limit.Bytes + limit.Extra)
	if u.Pending+u.Unread > limit.Extra {
		r.forPending = errOffsetsBusy
	}
	return r
}

// FullAt returns the memory of the store's groups and offsets above which new ones are refused if there is no
// Options.Limit. It is 0 until KeepLoaded has read the store.
func (c *Coordinator) FullAt() int64 { return c.fullAt.Load() }

// storedBytes returns the memory that the store has for groups, their offsets, and the progress of share groups.
func (c *Coordinator) storedBytes() int64 { return c.offsets.MemoryBytes() + c.shares.MemoryBytes() }

// checkNew returns an error if a locked group does not exist, and there is no memory for new groups. A group that has
// only offsets exists.
func (c *Coordinator) checkNew(g *liveGroup) error {
	if g.machine.Known() {
		return nil
	}
	full := c.room().forNew
	if full == nil {
		return nil
	}
	exists, err := c.hasOnlyOffsets(c.ctx, g)
	switch {
	case exists || err != nil:
		return err
	case full == errOffsetsStored:
		return errGroupsStored
	}
	return full
}

// sharesFull reports whether share groups get no further topics, and no further partitions of their topics.
func (c *Coordinator) sharesFull() (noTopics, noPartitions bool) {
	most := c.limit().Shares
	if most == 0 {
		return false, false
	}
	<-c.loaded
	bytes := c.shares.MemoryBytes()
	return bytes > most, bytes > most+most/4
}

// metadataFree is how many bytes of metadata an offset may have however full the memory is.
const metadataFree = 64

// roomFor returns what the store has no memory for in a group.
func (c *Coordinator) roomFor(ctx context.Context, group string) room {
	r := c.room()
	if r.forNew == nil || r.forGrowth != nil {
		return r
	}
	if _, err := c.store.Groups().Describe(ctx, group); err != nil { // checkRoom reports why a group cannot be read.
		r.forGrowth = r.forNew
	}
	return r
}

// checkRoom returns an error unless there is room for an offset, or it replaces one that takes about as much memory.
func (c *Coordinator) checkRoom(ctx context.Context, r room, by *Commit, o *oncelog.OffsetCommit) error {
	if r.forNew == nil {
		return nil
	}
	before, err := c.store.Groups().Fetch(ctx, nil, by.Group, []oncelog.TopicPartition{o.Partition}, false)
	switch {
	case err != nil:
		return err
	case len(o.Metadata) > max(len(before[0].Metadata), metadataFree):
		return r.forNew
	case before[0].CommitMs < 0 && r.forGrowth != nil: // A stored offset may be negative.
		return r.forGrowth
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
