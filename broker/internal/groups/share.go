package groups

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/membership"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/internal/share"
)

// The store has the progress of share groups, and this package has their members.

// hasOnlyOffsets reports whether a locked group has committed offsets and no records of its own.
func (c *Coordinator) hasOnlyOffsets(ctx context.Context, g *liveGroup) (bool, error) {
	if g.machine.Known() {
		return false, nil
	}
	_, err := c.store.Groups().Describe(ctx, g.name)
	if errors.Is(err, oncelog.ErrUnknownGroup) {
		return false, nil
	}
	return err == nil, err
}

// trackQueues makes the store track the progress of a share group in topics. It waits for the disk only if a
// partition is new to the group. If there is no memory for the added partitions of a topic, the group goes on with
// the others. It loses nothing, because it will read an added partition from its start.
func (c *Coordinator) trackQueues(g *liveGroup, topics []membership.TopicID) error {
	if len(topics) == 0 {
		return nil
	}
	noTopics, noPartitions := c.sharesFull()
	var ids []oncelog.TopicID
	for _, id := range topics {
		switch {
		case !noTopics || c.shares.HasTopic(g.name, id):
		case !c.shares.Has(share.Key{Group: g.name, Topic: id}):
			return errSharesStored
		case noPartitions:
			c.logRefusal(nil, g.name, errSharesStored)
			continue
		}
		ids = append(ids, id)
	}
	return c.shares.Initialize(c.ctx, g.name, ids...)
}

var errNotEmpty = refusal.New(errorcode.NonEmptyGroup, "the share group has members; stop them first")

// whileEmpty calls change with a share group locked, if the group has no members. With create, the group need not
// exist. The lock is held until the change is durable, so that no member begins to read meanwhile.
func (c *Coordinator) whileEmpty(ctx context.Context, name string, create bool, change func() error) error {
	if name == "" {
		return refusal.New(errorcode.InvalidGroupID, "the group has no name")
	}
	g, err := c.lock(ctx, name)
	if err != nil {
		return err
	}
	defer c.unlock(g)
	offsets, err := c.hasOnlyOffsets(ctx, g)
	switch known := g.machine.Known(); {
	case err != nil:
		return err
	case offsets || known && !g.machine.IsShare():
		return refusal.New(errorcode.GroupIDNotFound, fmt.Sprintf("Group %.1000s is not a share group.", name))
	case !known && !create:
		return refusal.New(errorcode.GroupIDNotFound, fmt.Sprintf("Share group %.1000s not found.", name))
	case g.machine.Summary().Members > 0:
		return errNotEmpty
	}
	if err := c.checkNew(g); err != nil {
		return err
	}
	return change()
}

// AlterShareOffsets sets the start offsets of a share group without members. It creates the group if necessary.
func (c *Coordinator) AlterShareOffsets(ctx context.Context, name string, starts []share.Start) error {
	return c.whileEmpty(ctx, name, true, func() error {
		if len(starts) == 0 {
			return nil
		}
		isNew := func(s share.Start) bool { return !c.shares.Has(share.Key{Group: name, Topic: s.Topic, Index: s.Index}) }
		if full, _ := c.sharesFull(); full && slices.ContainsFunc(starts, isNew) {
			return errSharesStored
		}
		return c.shares.Alter(ctx, name, starts)
	})
}

// DeleteShareOffsets deletes the progress of a share group without members in topics. It returns the ids of those
// in which the group had any, by name.
func (c *Coordinator) DeleteShareOffsets(ctx context.Context, name string,
	topics map[string]bool) (deleted map[string]oncelog.TopicID, err error) {
	deleted = map[string]oncelog.TopicID{}
	err = c.whileEmpty(ctx, name, false, func() error {
		all, err := c.shares.Describe(ctx, name)
		var ids []oncelog.TopicID
		for _, p := range all {
			if _, seen := deleted[p.TopicName]; topics[p.TopicName] && !seen {
				deleted[p.TopicName], ids = p.Topic, append(ids, p.Topic)
			}
		}
		if err != nil || len(ids) == 0 { // without topics, Delete would delete the progress in all of them
			return err
		}
		return c.shares.Delete(ctx, name, ids...)
	})
	return deleted, err
}
