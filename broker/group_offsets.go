package broker

import (
	"cmp"
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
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

// publishedOffsets are offsets that are committed when they are durable.
type publishedOffsets struct {
	at   oncelog.Position
	errs []error // one for each offset
}

// metadataFree is how many bytes of metadata an offset may have however full the memory is.
const metadataFree = 64

// checkReplaces returns an error unless an offset replaces one that takes about as much memory.
func (c *call) checkReplaces(group string, o *oncelog.OffsetCommit) error {
	before, err := c.store.Groups().Fetch(c.ctx, nil, group, []oncelog.TopicPartition{o.Partition}, false)
	if err == nil && (before[0].Offset < 0 || len(o.Metadata) > max(len(before[0].Metadata), metadataFree)) {
		err = errOffsetsMemory
		c.logRefusal(group, err)
	}
	return err
}

// refuse puts an error where there is none.
func (p *publishedOffsets) refuse(err error) {
	for i := range p.errs {
		if p.errs[i] == nil {
			p.errs[i] = err
		}
	}
}

// await returns the errors of the offsets when the others are durable.
func (p *publishedOffsets) await(ctx context.Context, store *oncelog.Store) []error {
	if errs := store.Await(ctx, []oncelog.Position{p.at}, oncelog.DurabilityDefault); errs != nil {
		p.refuse(refusal.New(int16(memberCode(errs[0])), errs[0].Error()))
	}
	return p.errs
}

// errSubscribed refuses the deletion of an offset.
var errSubscribed = refusal.New(errorcode.GroupSubscribedToTopic, "members of the group read the topic")

// deleteOffsets deletes offsets of topics that no member reads. The lock of the group is held until
// that is durable, so that no member begins to read one meanwhile.
func (c *call) deleteOffsets(req *kmsg.OffsetDeleteRequest) (topics []kmsg.OffsetDeleteResponseTopic, err error) {
	g, err := c.groups.lock(c.ctx, req.Group)
	if err != nil {
		return nil, err
	}
	defer c.groups.unlock(g)
	if !g.machine.Known() {
		if _, err := c.store.Groups().Describe(c.ctx, req.Group); err != nil {
			return nil, err
		}
	}
	subscribed, code := g.machine.Subscribed(c.groups.topics.now().topics)
	if code != membership.OK {
		return nil, refusal.New(int16(code), "the group has members that are no consumers")
	}
	var deleted []oncelog.TopicPartition
	seen := map[oncelog.TopicPartition]bool{}
	for _, t := range req.Topics {
		answers := kmsg.NewOffsetDeleteResponseTopic()
		answers.Topic = t.Topic
		denied := c.mayTopic(kmsg.ACLOperationRead, t.Topic)
		for _, p := range t.Partitions {
			tp := oncelog.TopicPartition{Topic: t.Topic, Index: p.Partition}
			err := cmp.Or(denied, c.checkExists(tp))
			if err == nil && subscribed(t.Topic) {
				err = errSubscribed
			}
			if err == nil && !seen[tp] {
				seen[tp], deleted = true, append(deleted, tp)
			}
			a := kmsg.NewOffsetDeleteResponseTopicPartition()
			a.Partition, a.ErrorCode = p.Partition, refusal.CodeOf(err)
			answers.Partitions = append(answers.Partitions, a)
		}
		topics = append(topics, answers)
	}
	if _, err := c.store.Groups().DeleteOffsets(c.ctx, req.Group, deleted); err != nil {
		return nil, err
	}
	if len(deleted) > 0 {
		c.logChange(nil, offsetsDeleted, "group", req.Group, "partitions", listOf(deleted, oncelog.TopicPartition.String))
	}
	return topics, nil
}

// errNoPartition refuses an offset of a partition that does not exist.
var errNoPartition = refusal.New(errorcode.UnknownTopicOrPartition, "the partition does not exist")

// checkExists returns an error if a partition does not exist. One that cannot be read has offsets
// like any other.
func (c *call) checkExists(tp oncelog.TopicPartition) error {
	if _, err := c.store.Find(tp); errors.Is(err, oncelog.ErrUnknownPartition) {
		return errNoPartition
	}
	return nil
}
