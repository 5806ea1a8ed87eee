package broker

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/internal/refusal"
)

// describeLogDirs answers DescribeLogDirs: the size of partitions.
func describeLogDirs(c *call, req *kmsg.DescribeLogDirsRequest) *kmsg.DescribeLogDirsResponse {
	resp := kmsg.NewPtrDescribeLogDirsResponse()
	if err := c.access.mayCluster(kmsg.ACLOperationDescribe); err != nil {
		resp.ErrorCode = refusal.CodeOf(err)
		return resp
	}
	dir := kmsg.NewDescribeLogDirsResponseDir()
	dir.Dir = c.store.Dir()
	if req.Topics == nil {
		for _, info := range c.store.Topics() {
			dir.Topics = append(dir.Topics, c.sizesOf(info, nil))
		}
	}
	var names []string
	asked := map[string]map[int32]bool{} // a request can repeat a topic
	for _, t := range req.Topics {
		if asked[t.Topic] == nil {
			names, asked[t.Topic] = append(names, t.Topic), map[int32]bool{}
		}
		for _, i := range t.Partitions {
			asked[t.Topic][i] = true
		}
	}
	for _, name := range names {
		if info, err := c.store.Topic(name); err == nil && len(asked[name]) > 0 { // what is not here is in no directory
			dir.Topics = append(dir.Topics, c.sizesOf(info, asked[name]))
		}
	}
	dir.Topics = slices.DeleteFunc(dir.Topics, func(t kmsg.DescribeLogDirsResponseDirTopic) bool { return len(t.Partitions) == 0 })
	resp.Dirs = append(resp.Dirs, dir)
	return resp
}

// sizesOf returns the sizes of some partitions of a topic, or of all if the list is nil.
func (c *call) sizesOf(info oncelog.TopicInfo, some map[int32]bool) kmsg.DescribeLogDirsResponseDirTopic {
	t := kmsg.NewDescribeLogDirsResponseDirTopic()
	t.Topic = info.Name
	here := c.endpoints().hasReplica(&info)
	for _, i := range info.Partitions {
		if some != nil && !some[i] || !here(i) {
			continue
		}
		found, err := c.store.Find(oncelog.TopicPartition{Topic: info.Name, Index: i})
		if err != nil { // one that cannot be read has no size
			continue
		}
		m, err := found.Metrics()
		if err != nil {
			continue
		}
		p := kmsg.NewDescribeLogDirsResponseDirTopicPartition()
		p.Partition, p.Size = i, m.Bytes
		t.Partitions = append(t.Partitions, p)
	}
	return t
}
