package broker

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/groups"
	"github.com/oncelog/oncelog/broker/internal/refusal"
)

// Versions of OffsetFetch that change the response.
const (
	offsetFetchError  = 2 // the first with an error for the whole group
	offsetFetchGroups = 8 // the first with several groups
)

// offsetFetch answers OffsetFetch. An unknown group or partition has no offset, which is no
// error.
func offsetFetch(c *call, req *kmsg.OffsetFetchRequest) *kmsg.OffsetFetchResponse {
	resp := kmsg.NewPtrOffsetFetchResponse()
	if req.Version < offsetFetchGroups {
		g := onlyGroup(req)
		a := c.offsetsOf(&g, req.RequireStable)
		if req.Version < offsetFetchError && a.ErrorCode != errorcode.None {
			a.Topics = refusedPartitions(g.Topics, a.ErrorCode)
		}
		if c.memory.affords(&a) {
			singleGroup(resp, a)
		}
		return resp
	}
	for i := range req.Groups {
		resp.Groups = append(resp.Groups, c.offsetsOf(&req.Groups[i], req.RequireStable))
		if !c.memory.affords(&resp.Groups[len(resp.Groups)-1]) {
			break
		}
	}
	return resp
}

// offsetsOf returns what a group has committed.
func (c *call) offsetsOf(g *kmsg.OffsetFetchRequestGroup, stable bool) kmsg.OffsetFetchResponseGroup {
	a := kmsg.NewOffsetFetchResponseGroup()
	a.Group = g.Group
	var committed []oncelog.OffsetCommitted
	err := c.access.mayGroup(kmsg.ACLOperationDescribe, g.Group)
	if err == nil {
		err = c.groups.CheckRead(c.ctx, g.Group, g.MemberID, g.MemberEpoch)
	}
	if err != nil {
		a.ErrorCode = offsetFetchCode(err)
		return a
	}
	if g.Topics == nil {
		committed, err = c.store.Groups().FetchAll(c.ctx, nil, g.Group, stable)
	} else {
		var asked []oncelog.TopicPartition
		for _, t := range g.Topics {
			for _, i := range t.Partitions {
				asked = append(asked, oncelog.TopicPartition{Topic: t.Topic, Index: i})
			}
		}
		committed, err = c.store.Groups().Fetch(c.ctx, nil, g.Group, asked, stable)
	}
	if a.ErrorCode = offsetFetchCode(err); err != nil {
		return a
	}
	for _, o := range committed { // those of a topic follow each other
		if g.Topics == nil && !c.access.seesTopic(o.Partition.Topic) {
			continue
		}
		if denied := c.access.mayTopic(kmsg.ACLOperationDescribe, o.Partition.Topic); denied != nil {
			o = oncelog.OffsetCommitted{Err: denied, Partition: o.Partition, Offset: -1, LeaderEpoch: -1}
		}
		if n := len(a.Topics); n == 0 || a.Topics[n-1].Topic != o.Partition.Topic {
			t := kmsg.NewOffsetFetchResponseGroupTopic()
			t.Topic = o.Partition.Topic
			a.Topics = append(a.Topics, t)
		}
		p := kmsg.NewOffsetFetchResponseGroupTopicPartition()
		p.Partition, p.Offset, p.LeaderEpoch = o.Partition.Index, o.Offset, o.LeaderEpoch
		p.Metadata, p.ErrorCode = &o.Metadata, refusal.CodeOf(o.Err)
		t := &a.Topics[len(a.Topics)-1]
		t.Partitions = append(t.Partitions, p)
	}
	return a
}

// refusedPartitions returns the partitions of a request with a code. Without them the response
// would say that nothing was ever committed.
func refusedPartitions(asked []kmsg.OffsetFetchRequestGroupTopic, code int16) (topics []kmsg.OffsetFetchResponseGroupTopic) {
	for _, t := range asked {
		a := kmsg.NewOffsetFetchResponseGroupTopic()
		a.Topic = t.Topic
		for _, index := range t.Partitions {
			p := kmsg.NewOffsetFetchResponseGroupTopicPartition()
			p.Partition, p.Offset, p.Metadata, p.ErrorCode = index, -1, new(string), code
			a.Partitions = append(a.Partitions, p)
		}
		topics = append(topics, a)
	}
	return topics
}

// singleGroup puts the offsets of a group where older versions have them.
func singleGroup(resp *kmsg.OffsetFetchResponse, g kmsg.OffsetFetchResponseGroup) {
	resp.ErrorCode = g.ErrorCode
	for _, t := range g.Topics {
		a := kmsg.NewOffsetFetchResponseTopic()
		a.Topic = t.Topic
		for _, p := range t.Partitions {
			x := kmsg.NewOffsetFetchResponseTopicPartition()
			x.Partition, x.Offset, x.LeaderEpoch, x.Metadata, x.ErrorCode = p.Partition, p.Offset, p.LeaderEpoch, p.Metadata, p.ErrorCode
			a.Partitions = append(a.Partitions, x)
		}
		resp.Topics = append(resp.Topics, a)
	}
}

// offsetFetchCode is groups.Code for OffsetFetch. Java's consumers before 3.9 try again after
// NOT_COORDINATOR, and give up after COORDINATOR_NOT_AVAILABLE.
func offsetFetchCode(err error) int16 {
	if code := groups.Code(err); code != errorcode.CoordinatorNotAvailable {
		return code
	}
	return errorcode.NotCoordinator
}

// onlyGroup returns the group of an older request in the form of the newer versions.
func onlyGroup(req *kmsg.OffsetFetchRequest) kmsg.OffsetFetchRequestGroup {
	g := kmsg.NewOffsetFetchRequestGroup()
	g.Group = req.Group
	for _, t := range req.Topics {
		x := kmsg.NewOffsetFetchRequestGroupTopic()
		x.Topic, x.Partitions = t.Topic, t.Partitions
		g.Topics = append(g.Topics, x)
	}
	if req.Topics != nil && g.Topics == nil { // an empty list is none, null is all
		g.Topics = []kmsg.OffsetFetchRequestGroupTopic{}
	}
	return g
}

func refuseOffsetFetch(_ *call, req *kmsg.OffsetFetchRequest, reason *refusal.Error) reply {
	resp := kmsg.NewPtrOffsetFetchResponse()
	if req.Version < offsetFetchGroups {
		a := kmsg.OffsetFetchResponseGroup{ErrorCode: reason.Code}
		if req.Version < offsetFetchError {
			a.Topics = refusedPartitions(onlyGroup(req).Topics, reason.Code)
		}
		singleGroup(resp, a)
	}
	for _, g := range req.Groups {
		resp.Groups = append(resp.Groups, kmsg.OffsetFetchResponseGroup{Group: g.Group, ErrorCode: reason.Code})
	}
	return ready(resp)
}
