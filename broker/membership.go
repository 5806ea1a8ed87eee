package broker

import (
	"context"
	"errors"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/internal/membership"
	"github.com/oncelog/oncelog/broker/internal/refusal"
)

// committer is who commits offsets of a group.
type committer struct {
	group      string
	memberID   string  // "": not a member
	instanceID *string // nil: not a static member
	generation int32   // or the epoch of a member; below 0: not a member
	// transactional commits need no generation from a client that has none.
	transactional   bool
	transactionalID string
	version         int16 // of the request
	offsets         []oncelog.OffsetCommit
}

// commitEpochs is the first version of OffsetCommit whose generation may be an epoch.
const commitEpochs = 9

// asMember calls publish if the committer may commit offsets now. While publish runs, the
// membership of the group does not change, so publish must not wait for the device.
func (c *call) asMember(by committer, publish func() error) error {
	g, err := c.groups.lock(c.ctx, by.group)
	if err != nil {
		return err
	}
	defer c.groups.unlock(g)
	e := &membership.Commit{
		MemberID: by.memberID, InstanceID: textOf(by.instanceID), Generation: by.generation,
		Transactional: by.transactional, KnowsEpochs: by.version >= commitEpochs,
	}
	for i, topics := 0, c.groups.topics.now().topics; i < len(by.offsets); i++ {
		if t := topics.Named(by.offsets[i].Partition.Topic); t != nil {
			e.Partitions = append(e.Partitions, membership.Partition{Topic: t.ID, Index: by.offsets[i].Partition.Index})
		}
	}
	w := &groupAnswer{ready: make(chan struct{})}
	e.To = w
	_ = c.groups.run(g, e) // it answers at once, and writes nothing
	if code := w.body.(membership.Coded).Code; code != membership.OK {
		if !g.machine.Known() {
			switch _, err := c.store.Groups().Describe(c.ctx, by.group); {
			case err == nil: // it has offsets: to clients that is a group without members
				code = membership.UnknownMemberID
			case !errors.Is(err, oncelog.ErrUnknownGroup):
				return err
			}
		}
		return refusal.New(int16(code), "the client is no member of the group in this generation")
	}
	return publish()
}

// checkRead returns an error if a member may not read the offsets of a group with its epoch.
func (c *coordinator) checkRead(ctx context.Context, name string, member *string, epoch int32) error {
	if member == nil || epoch < 0 {
		return nil
	}
	g, err := c.lock(ctx, name)
	if err != nil {
		return err
	}
	defer c.unlock(g)
	if code := g.machine.CheckEpoch(*member, epoch); code != membership.OK {
		return refusal.New(int16(code), "the client is no member of the group in this epoch")
	}
	return nil
}
