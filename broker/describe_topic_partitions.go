package broker

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/refusal"
)

// describedMax is how many partitions one response describes, as in Kafka.
const describedMax = 2000

// describeTopicPartitions answers DescribeTopicPartitions: the same as Metadata, in pages.
func describeTopicPartitions(c *call, req *kmsg.DescribeTopicPartitionsRequest) *kmsg.DescribeTopicPartitionsResponse {
	resp := kmsg.NewPtrDescribeTopicPartitionsResponse()
	var all []string
	if len(req.Topics) == 0 {
		for _, info := range c.store.Topics() {
			all = append(all, info.Name)
		}
	}
	names, from, valid := pageOf(req, all)
	if !valid {
		return withFailedTopics(resp, errorcode.InvalidRequest, names...)
	}
	left := max(min(int(req.ResponsePartitionLimit), describedMax), 1)
	for _, name := range names {
		first := 0
		if name == from.Topic {
			first = int(from.Partition)
		}
		if len(req.Topics) == 0 && !c.access.seesTopic(name) {
			continue
		}
		switch denied := c.access.mayTopic(kmsg.ACLOperationDescribe, name); {
		case denied != nil:
			withFailedTopics(resp, refusal.CodeOf(denied), name)
		case left == 0:
			resp.NextCursor = &kmsg.DescribeTopicPartitionsResponseNextCursor{Topic: name, Partition: int32(first)}
		default:
			described := c.metadataOf(kmsg.MetadataRequestTopic{Topic: &name}, false, true)
			if len(req.Topics) > 0 || described.ErrorCode == errorcode.None { // else it was deleted meanwhile
				left -= addPage(resp, &described, first, left)
			}
		}
		if resp.NextCursor != nil {
			break
		}
	}
	return resp
}

// addPage adds a topic with at most n of its partitions, and returns how many it has. If more
// follow, it sets the cursor.
func addPage(resp *kmsg.DescribeTopicPartitionsResponse, t *kmsg.MetadataResponseTopic, first, n int) int {
	all := t.Partitions
	t.Partitions = all[min(first, len(all)):min(first+n, len(all))]
	resp.Topics = append(resp.Topics, withELR(t))
	if next := first + len(t.Partitions); next < len(all) {
		resp.NextCursor = &kmsg.DescribeTopicPartitionsResponseNextCursor{Topic: *t.Topic, Partition: all[next].Partition}
	}
	return len(t.Partitions)
}

// pageOf returns the sorted names of the topics to describe from the cursor on, and the cursor. The names are those
// of the request, added to all. If the cursor is not valid, it returns the names of the request as they are.
func pageOf(req *kmsg.DescribeTopicPartitionsRequest,
	all []string) (names []string, from kmsg.DescribeTopicPartitionsRequestCursor, valid bool) {
	for _, t := range req.Topics {
		names = append(names, t.Topic)
	}
	if req.Cursor != nil {
		if from = *req.Cursor; from.Partition < 0 || len(names) > 0 && !slices.Contains(names, from.Topic) {
			return names, from, false
		}
	}
	names = append(names, all...)
	slices.Sort(names)
	names = slices.Compact(names)
	at, _ := slices.BinarySearch(names, from.Topic)
	return names[at:], from, true
}

// withFailedTopics adds topics with an error code to a response, and returns it.
func withFailedTopics(resp *kmsg.DescribeTopicPartitionsResponse, code errorcode.Code,
	names ...string) *kmsg.DescribeTopicPartitionsResponse {
	for _, name := range names {
		t := kmsg.NewDescribeTopicPartitionsResponseTopic()
		t.Topic, t.ErrorCode = &name, code
		resp.Topics = append(resp.Topics, t)
	}
	return resp
}

func refuseDescribeTopicPartitions(_ *call, req *kmsg.DescribeTopicPartitionsRequest, reason *refusal.Error) reply {
	names, _, _ := pageOf(req, nil)
	return ready(withFailedTopics(kmsg.NewPtrDescribeTopicPartitionsResponse(), reason.Code, names...))
}

// withELR returns the description of a topic in the form of DescribeTopicPartitions. No replica is
// ever out of sync, so none is listed as eligible besides those in sync.
func withELR(m *kmsg.MetadataResponseTopic) kmsg.DescribeTopicPartitionsResponseTopic {
	t := kmsg.NewDescribeTopicPartitionsResponseTopic()
	t.ErrorCode, t.Topic, t.TopicID, t.IsInternal, t.AuthorizedOperations = m.ErrorCode, m.Topic, m.TopicID, m.IsInternal, m.AuthorizedOperations
	for i := range m.Partitions {
		p := &m.Partitions[i]
		x := kmsg.NewDescribeTopicPartitionsResponseTopicPartition()
		x.ErrorCode, x.Partition, x.LeaderID, x.LeaderEpoch = p.ErrorCode, p.Partition, p.Leader, p.LeaderEpoch
		x.Replicas, x.ISR, x.OfflineReplicas = p.Replicas, p.ISR, p.OfflineReplicas
		x.EligibleLeaderReplicas, x.LastKnownELR = []int32{}, []int32{} // the Java client fails without a list
		t.Partitions = append(t.Partitions, x)
	}
	return t
}
