package broker

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/groups"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/internal/basics/sharetag"
	"github.com/oncelog/oncelog/internal/share"
)

type (
	shareOffsetsTopic     = kmsg.DescribeShareGroupOffsetsResponseGroupTopic
	shareOffsetsPartition = kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition
)

// describeShareGroupOffsets answers DescribeShareGroupOffsets. As in Kafka, a group that does not exist has no
// progress, which is not an error.
func describeShareGroupOffsets(c *call,
	req *kmsg.DescribeShareGroupOffsetsRequest) *kmsg.DescribeShareGroupOffsetsResponse {
	resp := kmsg.NewPtrDescribeShareGroupOffsetsResponse()
	described := map[string][]share.Progress{} // a request may name a group very often
	for _, g := range req.Groups {
		a := kmsg.NewDescribeShareGroupOffsetsResponseGroup()
		a.GroupID = g.GroupID
		err := c.access.mayGroup(kmsg.ACLOperationDescribe, g.GroupID)
		all, known := described[g.GroupID]
		if err == nil && !known {
			if all, err = c.queues.shares.Describe(c.ctx, g.GroupID); len(all) > 0 && err == nil {
				described[g.GroupID] = all
			}
		}
		switch {
		case err != nil:
			a.ErrorCode, a.ErrorMessage = groups.Code(err), message(err)
		case g.Topics == nil:
			a.Topics = allShareOffsets(all, &c.access)
		default:
			for _, t := range g.Topics {
				a.Topics = append(a.Topics, someShareOffsets(all, t, c.store, &c.access))
			}
		}
		if _, asked := findTag(&g.UnknownTags, sharetag.Describe); asked {
			describeDeliveries(a.Topics, all)
		}
		if !c.memory.affords(&a) {
			break
		}
		resp.Groups = append(resp.Groups, a)
	}
	return resp
}

// refuseDescribeShareGroupOffsets refuses each group as a whole, because clients look for a coordinator only then.
func refuseDescribeShareGroupOffsets(_ *call, req *kmsg.DescribeShareGroupOffsetsRequest, reason *refusal.Error) reply {
	resp, text := kmsg.NewPtrDescribeShareGroupOffsetsResponse(), message(reason)
	for _, g := range req.Groups {
		resp.Groups = append(resp.Groups, kmsg.DescribeShareGroupOffsetsResponseGroup{
			GroupID: g.GroupID, ErrorCode: reason.Code, ErrorMessage: text,
		})
	}
	return ready(resp)
}

// allShareOffsets returns a group's progress in the topics that the user may describe.
func allShareOffsets(all []share.Progress, a *access) (topics []shareOffsetsTopic) {
	for i := range all {
		p := &all[i]
		if n := len(topics); n == 0 || topics[n-1].Topic != p.TopicName {
			if !a.seesTopic(p.TopicName) {
				continue
			}
			topics = append(topics, shareOffsetsTopic{Topic: p.TopicName, TopicID: p.Topic})
		}
		t := &topics[len(topics)-1]
		t.Partitions = append(t.Partitions, shareOffset(p))
	}
	return topics
}

// someShareOffsets returns a group's progress in the partitions that a request names.
func someShareOffsets(all []share.Progress, asked kmsg.DescribeShareGroupOffsetsRequestGroupTopic,
	store *oncelog.Store, a *access) shareOffsetsTopic {
	t := shareOffsetsTopic{Topic: asked.Topic}
	denied := a.mayTopic(kmsg.ACLOperationDescribe, asked.Topic)
	if info, err := store.Topic(asked.Topic); err == nil && denied == nil {
		t.TopicID = info.ID
	}
	code, text := refusal.CodeOf(denied), message(denied)
	for _, index := range asked.Partitions {
		p := shareOffsetsPartition{Partition: index, StartOffset: -1, Lag: -1, ErrorCode: code, ErrorMessage: text}
		if found := findProgress(all, asked.Topic, index); found != nil && denied == nil {
			p = shareOffset(found)
		}
		t.Partitions = append(t.Partitions, p)
	}
	return t
}

// findProgress returns a group's progress in a partition, or nil.
func findProgress(all []share.Progress, topic string, index int32) *share.Progress {
	i, found := slices.BinarySearchFunc(all, index, func(p share.Progress, index int32) int {
		return cmp.Or(cmp.Compare(p.TopicName, topic), cmp.Compare(p.Index, index))
	})
	if !found {
		return nil
	}
	return &all[i]
}

// describeDeliveries adds what Kafka's fields have no room for.
func describeDeliveries(topics []shareOffsetsTopic, all []share.Progress) {
	for _, t := range topics {
		for i := range t.Partitions {
			a := &t.Partitions[i]
			if p := findProgress(all, t.Topic, a.Partition); p != nil && a.ErrorCode == errorcode.None {
				text, _ := json.Marshal(sharetag.Status{InFlight: p.InFlight, Redelivered: p.Redelivered}) // no field can fail
				a.UnknownTags.Set(sharetag.Describe, text)
			}
		}
	}
}

func shareOffset(p *share.Progress) shareOffsetsPartition {
	return shareOffsetsPartition{Partition: p.Index, StartOffset: p.Start, LeaderEpoch: p.LeaderEpoch, Lag: p.Unfinished}
}

var errNoSuchPartition = refusal.New(errorcode.UnknownTopicOrPartition, "the topic or the partition does not exist")

// alterShareGroupOffsets answers AlterShareGroupOffsets. A partition starts again at its new offset, and its
// records in flight are forgotten.
func alterShareGroupOffsets(c *call, req *kmsg.AlterShareGroupOffsetsRequest) kmsg.Response {
	if err := c.access.mayGroup(kmsg.ACLOperationRead, req.GroupID); err != nil {
		return errorResponse(req, err)
	}
	resp := kmsg.NewPtrAlterShareGroupOffsetsResponse()
	starts := map[oncelog.TopicPartition]share.Start{} // the last offset of a partition applies
	for _, t := range req.Topics {
		a := kmsg.AlterShareGroupOffsetsResponseTopic{Topic: t.Topic}
		denied := c.access.mayTopic(kmsg.ACLOperationRead, t.Topic)
		info, unknown := c.store.Topic(t.Topic)
		if denied == nil {
			a.TopicID = info.ID
		}
		for _, p := range t.Partitions {
			err := denied
			if err == nil && (unknown != nil || !slices.Contains(info.Partitions, p.Partition)) {
				err = errNoSuchPartition
			}
			if err == nil {
				starts[oncelog.TopicPartition{Topic: t.Topic, Index: p.Partition}] =
					share.Start{Topic: info.ID, Index: p.Partition, Offset: p.StartOffset}
			}
			a.Partitions = append(a.Partitions, kmsg.AlterShareGroupOffsetsResponseTopicPartition{
				Partition: p.Partition, ErrorCode: refusal.CodeOf(err), ErrorMessage: message(err),
			})
		}
		if resp.Topics = append(resp.Topics, a); !c.memory.affords(&a) {
			return resp
		}
	}
	partitions := slices.SortedFunc(maps.Keys(starts), func(a, b oncelog.TopicPartition) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Index, b.Index))
	})
	list := make([]share.Start, len(partitions))
	for i, tp := range partitions {
		list[i] = starts[tp]
	}
	err := c.topology.checkShares()
	if err == nil {
		err = c.noteLimit(c.groups.AlterShareOffsets(c.ctx, req.GroupID, list), "group", req.GroupID)
	}
	if err != nil {
		return errorResponse(req, groupRefusal(err))
	}
	if len(list) > 0 {
		_ = c.audit.logChange(nil, shareOffsetsSet, "group", req.GroupID, "offsets",
			listOf(partitions, func(tp oncelog.TopicPartition) string { return fmt.Sprintf("%v=%d", tp, starts[tp].Offset) }))
	}
	return resp
}

var errNoProgress = refusal.New(errorcode.UnknownTopicOrPartition,
	"the topic does not exist, or the group has no offsets in it")

// deleteShareGroupOffsets answers DeleteShareGroupOffsets. The group's share.auto.offset.reset decides where it
// starts in those topics the next time.
func deleteShareGroupOffsets(c *call, req *kmsg.DeleteShareGroupOffsetsRequest) kmsg.Response {
	if err := c.access.mayGroup(kmsg.ACLOperationDelete, req.GroupID); err != nil {
		return errorResponse(req, err)
	}
	allowed := map[string]bool{}
	for _, t := range req.Topics {
		allowed[t.Topic] = c.access.mayTopic(kmsg.ACLOperationRead, t.Topic) == nil
	}
	deleted, err := c.groups.DeleteShareOffsets(c.ctx, req.GroupID, allowed)
	if err != nil {
		return errorResponse(req, groupRefusal(err))
	}
	if len(deleted) > 0 {
		_ = c.audit.logChange(nil, offsetsDeleted, "group", req.GroupID, "topics",
			listOf(slices.Sorted(maps.Keys(deleted)), func(name string) string { return name }))
	}
	resp := kmsg.NewPtrDeleteShareGroupOffsetsResponse()
	for _, t := range req.Topics {
		var err error
		id, had := deleted[t.Topic]
		if !allowed[t.Topic] {
			err = denials[kmsg.ACLResourceTypeTopic]
		} else if !had {
			err = errNoProgress
		}
		a := kmsg.DeleteShareGroupOffsetsResponseTopic{
			Topic: t.Topic, TopicID: id, ErrorCode: refusal.CodeOf(err), ErrorMessage: message(err),
		}
		if resp.Topics = append(resp.Topics, a); !c.memory.affords(&a) {
			break
		}
	}
	return resp
}

// groupRefusal returns an error with the code that it has in a request about a group.
func groupRefusal(err error) error { return refusal.New(int16(groups.MemberCode(err)), *message(err)) }
