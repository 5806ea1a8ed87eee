package broker

import (
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/clientlog"
	"github.com/oncelog/oncelog/broker/internal/refusal"
)

// metadata answers Metadata: the brokers, and the partitions of some or all topics.
func metadata(c *call, req *kmsg.MetadataRequest) *kmsg.MetadataResponse {
	resp := kmsg.NewPtrMetadataResponse()
	resp.ClusterID, resp.ControllerID, resp.Brokers = &c.clusterID, c.endpoints().controller(), c.endpoints().brokers()
	if req.IncludeClusterAuthorizedOperations {
		resp.AuthorizedOperations = c.access.clusterOperations()
	}
	if asksForAll(req) {
		for _, info := range c.store.Topics() {
			if c.access.seesTopic(info.Name) {
				resp.Topics = append(resp.Topics, c.describe(info, req.IncludeTopicAuthorizedOperations))
				if !c.memory.affords(&resp.Topics[len(resp.Topics)-1]) {
					break
				}
			}
		}
		return resp
	}
	asksToCreate := req.AllowAutoTopicCreation || req.Version < 4
	create := c.options.AutoCreateTopics && asksToCreate && (c.cluster == nil || c.serves())
	for _, t := range askedTopics(req) {
		resp.Topics = append(resp.Topics, c.metadataOf(t, create, req.IncludeTopicAuthorizedOperations))
		if asksToCreate && !c.options.AutoCreateTopics {
			c.logUncreated(&resp.Topics[len(resp.Topics)-1])
		}
		if !c.memory.affords(&resp.Topics[len(resp.Topics)-1]) {
			break
		}
	}
	return resp
}

// logUncreated logs a topic that the client wanted to be created, if the answer is that it does not exist.
// Kafka creates such a topic by default, and the client's error does not name the setting.
func (c *call) logUncreated(answer *kmsg.MetadataResponseTopic) {
	if answer.ErrorCode != errorcode.UnknownTopicOrPartition || answer.IsInternal {
		return
	}
	name := textOf(answer.Topic)
	omitted, admitted := c.uncreatedLog.Admit(clientlog.Subject{Resource: name}, time.Now())
	if admitted {
		c.uncreatedLog.Write(slog.LevelWarn, omitted, []any{"topic", clientlog.Shorten(name)})
	}
}

// refuseMetadata still names the brokers, so that the client can ask another one.
func refuseMetadata(c *call, req *kmsg.MetadataRequest, reason *refusal.Error) reply {
	resp := kmsg.NewPtrMetadataResponse()
	resp.ClusterID, resp.ControllerID, resp.Brokers = &c.clusterID, c.endpoints().controller(), c.endpoints().brokers()
	if req.IncludeClusterAuthorizedOperations {
		resp.AuthorizedOperations = 0
	}
	for _, t := range askedTopics(req) {
		resp.Topics = append(resp.Topics, failedTopic(t, reason, req.Version))
	}
	return ready(resp)
}

// askedTopics returns the topics that a request names, each once. It reuses the request's list.
func askedTopics(req *kmsg.MetadataRequest) []kmsg.MetadataRequestTopic {
	asked := req.Topics[:0]
	// As in Kafka, a request with ids is answered for these only, whatever names it has.
	byID := slices.ContainsFunc(req.Topics, func(t kmsg.MetadataRequestTopic) bool { return t.TopicID != [16]byte{} })
	names, ids := map[string]bool{}, map[[16]byte]bool{}
	for _, t := range req.Topics {
		if byID && (t.TopicID == [16]byte{} || ids[t.TopicID]) || !byID && names[textOf(t.Topic)] {
			continue
		}
		if names[textOf(t.Topic)], ids[t.TopicID] = true, true; byID {
			t.Topic = nil
		}
		asked = append(asked, t)
	}
	return asked
}

// failedTopic returns the answer for a topic that is not described.
func failedTopic(t kmsg.MetadataRequestTopic, reason error, version int16) kmsg.MetadataResponseTopic {
	failed := kmsg.NewMetadataResponseTopic()
	failed.Topic, failed.TopicID, failed.ErrorCode = t.Topic, t.TopicID, refusal.CodeOf(reason)
	if failed.Topic == nil && version < 12 { // older versions need a name
		failed.Topic = new("")
	}
	return failed
}

// asksForAll reports whether a request is for all topics.
func asksForAll(req *kmsg.MetadataRequest) bool {
	return req.Topics == nil || req.Version == 0 && len(req.Topics) == 0
}

// metadataOf describes a topic that a client asks for by name or id.
func (c *call) metadataOf(t kmsg.MetadataRequestTopic, create, operations bool) kmsg.MetadataResponseTopic {
	name, err := c.topicName(textOf(t.Topic), t.TopicID, t.Topic == nil)
	if err == nil {
		err = c.access.mayTopic(kmsg.ACLOperationDescribe, name)
	}
	var info oncelog.TopicInfo
	if err == nil {
		info, err = c.topicFor(name, false)
	}
	if create && t.Topic != nil && (errors.Is(err, oncelog.ErrUnknownPartition) || errors.Is(err, oncelog.ErrInvalidTopicName)) {
		if err = c.access.mayCreate(name); err == nil {
			info, err = c.topicFor(name, true)
		}
	}
	if err != nil {
		failed := failedTopic(t, err, c.version)
		failed.IsInternal = failed.ErrorCode == errorcode.UnknownTopicOrPartition && oncelog.TopicPartition{Topic: name}.Internal()
		if operations && (failed.ErrorCode == errorcode.UnknownTopicOrPartition || failed.ErrorCode == errorcode.InvalidTopic) {
			failed.AuthorizedOperations = c.access.operations(kmsg.ACLResourceTypeTopic, name)
		}
		return failed
	}
	return c.describe(info, operations)
}

// describe returns what clients have to know of a topic, and if they want to know it, which
// operations they may use.
func (c *call) describe(info oncelog.TopicInfo, operations bool) kmsg.MetadataResponseTopic {
	t := kmsg.NewMetadataResponseTopic()
	if operations {
		t.AuthorizedOperations = c.access.operations(kmsg.ACLResourceTypeTopic, info.Name)
	}
	t.Topic, t.TopicID = &info.Name, info.ID
	t.IsInternal = oncelog.TopicPartition{Topic: info.Name}.Internal()
	if c.cluster != nil {
		t.Partitions = c.replicated(&info)
		return t
	}
	placed := c.placementOf(&info.Config)
	for _, i := range info.Partitions {
		p := kmsg.NewMetadataResponseTopicPartition()
		p.Partition, p.Replicas = i, placed.replicas(i)
		p.ISR, p.Leader = p.Replicas, p.Replicas[0]
		epoch, err := c.leaderEpoch(oncelog.TopicPartition{Topic: info.Name, Index: i})
		p.LeaderEpoch = epoch
		if p.ErrorCode = refusal.CodeOf(err); p.ErrorCode == errorcode.UnknownTopicOrPartition {
			continue // the topic was deleted meanwhile
		}
		t.Partitions = append(t.Partitions, p)
	}
	return t
}

// replicated describes the partitions of a topic in a cluster. They all have the leader of the cluster.
func (c *call) replicated(info *oncelog.TopicInfo) []kmsg.MetadataResponseTopicPartition {
	p, placed := kmsg.NewMetadataResponseTopicPartition(), c.placementOf(&info.Config)
	if p.Leader, p.LeaderEpoch = c.endpoints().controller(), c.epoch(); p.Leader < 0 {
		p.ErrorCode = errorcode.LeaderNotAvailable
	}
	_, inSync, offline := c.cluster.look().replicas(p.Leader)
	list := make([]kmsg.MetadataResponseTopicPartition, len(info.Partitions))
	for i, index := range info.Partitions {
		// The partitions without an assignment come last, and share their lists.
		if i == 0 || placed.isAssigned(info.Partitions[i-1]) {
			p.Replicas = placed.replicas(index)
			p.ISR, p.OfflineReplicas = among(p.Replicas, inSync), among(p.Replicas, offline)
		}
		list[i] = p
		list[i].Partition = index
	}
	return list
}

// among returns the ids that are also in another list, in their order.
func among(ids, other []int32) (found []int32) {
	for _, id := range ids {
		if slices.Contains(other, id) {
			found = append(found, id)
		}
	}
	return found
}
