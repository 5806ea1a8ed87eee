package broker

import (
	"cmp"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/membership"
	"github.com/oncelog/oncelog/broker/internal/refusal"
)

// offsetDelete answers OffsetDelete, which forgets offsets of a group.
func offsetDelete(c *call, req *kmsg.OffsetDeleteRequest) *kmsg.OffsetDeleteResponse {
	resp := kmsg.NewPtrOffsetDeleteResponse()
	err := c.mayGroup(kmsg.ACLOperationDelete, req.Group)
	if err == nil && req.Group == "" {
		err = refusal.New(errorcode.InvalidGroupID, "the group has no name")
	}
	if err == nil {
		resp.Topics, err = c.deleteOffsets(req)
	}
	resp.ErrorCode = int16(memberCode(err))
	return resp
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
