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
	offsetFetchError  = 2  // the first with an error for the whole group
	offsetFetchGroups = 8  // the first with several groups
	offsetFetchByID   = 10 // the first that names topics by id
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
	err := c.access.mayGroup(kmsg.ACLOperationDescribe, g.Group)
	if err == nil {
		err = c.groups.CheckRead(c.ctx, g.Group, g.MemberID, g.MemberEpoch)
	}
	if err == nil && g.Topics == nil {
		a.Topics, err = c.allOffsets(g.Group, stable)
	} else if err == nil {
		a.Topics, err = c.namedOffsets(g, stable)
	}
	a.ErrorCode = offsetFetchCode(err)
	return a
}

// namedOffsets returns the offsets of the partitions that a request names.
func (c *call) namedOffsets(g *kmsg.OffsetFetchRequestGroup, stable bool) (topics offsetTopics, err error) {
	byID := c.version >= offsetFetchByID
	var asked []oncelog.TopicPartition
	for _, t := range g.Topics {
		name, _ := c.topicName(t.Topic, t.TopicID, byID) // An unknown id is refused below.
		for _, i := range t.Partitions {
			asked = append(asked, oncelog.TopicPartition{Topic: name, Index: i})
		}
	}
	committed, err := c.store.Groups().Fetch(c.ctx, nil, g.Group, asked, stable)
	if err != nil {
		return nil, err
	}
	for _, t := range g.Topics {
		// If the id still exists after the read, the offsets are not those of a new topic with the same name.
		name, unknown := c.topicName(t.Topic, t.TopicID, byID)
		for _, o := range committed[:len(t.Partitions)] {
			refused := unknown
			if refused == nil {
				refused = c.access.mayTopic(kmsg.ACLOperationDescribe, name)
			}
			if refused != nil {
				o = oncelog.OffsetCommitted{Err: refused, Partition: o.Partition, Offset: -1, LeaderEpoch: -1}
			}
			topics.add(t.Topic, t.TopicID, o)
		}
		committed = committed[len(t.Partitions):]
	}
	return topics, nil
}

// allOffsets returns the offsets of a group in all topics that the user may see. A response with topic ids omits the
// topics that have none, as in Kafka.
func (c *call) allOffsets(group string, stable bool) (topics offsetTopics, err error) {
	committed, err := c.store.Groups().FetchAll(c.ctx, nil, group, stable)
	var ids map[string]oncelog.TopicID
	byID := c.version >= offsetFetchByID
	if err == nil && byID {
		// An offset belongs to an id only if the topic had that id both before and after the offset was read.
		ids = c.topicIDsOf(committed)
		committed, err = c.store.Groups().FetchAll(c.ctx, committed[:0], group, stable)
	}
	if err != nil {
		return nil, err
	}
	for _, o := range committed {
		name := o.Partition.Topic
		if _, unknown := c.topicName(name, ids[name], byID); unknown == nil && c.access.seesTopic(name) {
			topics.add(name, ids[name], o)
		}
	}
	return topics, nil
}

// topicIDsOf returns the ids of the topics of offsets. The id is zero if a topic has none, or does not exist.
func (c *call) topicIDsOf(committed []oncelog.OffsetCommitted) map[string]oncelog.TopicID {
	ids := map[string]oncelog.TopicID{}
	for _, o := range committed {
		if _, known := ids[o.Partition.Topic]; !known {
			info, _ := c.store.Topic(o.Partition.Topic)
			ids[o.Partition.Topic] = info.ID
		}
	}
	return ids
}

// offsetTopics is the list of topics in the answer for a group.
type offsetTopics []kmsg.OffsetFetchResponseGroupTopic

// add adds an offset to the last topic, or begins the next topic.
func (list *offsetTopics) add(name string, id oncelog.TopicID, o oncelog.OffsetCommitted) {
	topics := *list
	if n := len(topics); n == 0 || topics[n-1].Topic != name || topics[n-1].TopicID != id {
		t := kmsg.NewOffsetFetchResponseGroupTopic()
		t.Topic, t.TopicID = name, id
		topics = append(topics, t)
	}
	p := kmsg.NewOffsetFetchResponseGroupTopicPartition()
	p.Partition, p.Offset, p.LeaderEpoch = o.Partition.Index, o.Offset, o.LeaderEpoch
	p.Metadata, p.ErrorCode = &o.Metadata, refusal.CodeOf(o.Err)
	t := &topics[len(topics)-1]
	t.Partitions = append(t.Partitions, p)
	*list = topics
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
