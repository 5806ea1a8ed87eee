package broker

import (
	"fmt"
	"maps"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/store/topicconfig"
)

// inspector sends the requests of administrative tools, and collects what is wrong with the responses.
type inspector struct {
	*checks
	t       *testing.T
	address string
}

func ask[R kmsg.Response](in inspector, req kmsg.Request) R {
	in.t.Helper()
	c, err := net.Dial("tcp", in.address)
	if err != nil {
		in.t.Fatal(err)
	}
	defer c.Close()
	if err := c.SetDeadline(time.Now().Add(2 * time.Minute)); err != nil {
		in.t.Fatal(err)
	}
	return roundTrip[R](&pipeline{c, in.t}, req)
}

// inspect runs checks against a single broker.
func inspect(t *testing.T, b *Broker, check func(inspector)) {
	t.Helper()
	var c checks
	check(inspector{&c, t, b.Addr()})
	for _, text := range c {
		t.Error(text)
	}
}

// replicas returns the replicas of each partition, and checks that the other APIs agree with Metadata.
// All brokers must be in sync.
func (in inspector) replicas(topic string) (all [][]int32) {
	m := ask[*kmsg.MetadataResponse](in, metadataOfTopic(topic))
	paged := ask[*kmsg.DescribeTopicPartitionsResponse](in, &kmsg.DescribeTopicPartitionsRequest{
		ResponsePartitionLimit: 100, Topics: []kmsg.DescribeTopicPartitionsRequestTopic{{Topic: topic}}}).Topics[0]
	described, listed := map[[2]int32]bool{}, map[[2]int32]bool{}
	for i, p := range m.Topics[0].Partitions {
		all = append(all, p.Replicas)
		in.that(p.ErrorCode == 0 && slices.Contains(p.Replicas, p.Leader) && slices.Equal(p.ISR, p.Replicas) &&
			len(p.OfflineReplicas) == 0, "%s has the partition %+v", topic, p)
		in.that(i < len(paged.Partitions) && slices.Equal(paged.Partitions[i].Replicas, p.Replicas) &&
			slices.Equal(paged.Partitions[i].ISR, p.ISR), "DescribeTopicPartitions has %+v, Metadata %+v", paged, p)
		for _, id := range p.Replicas {
			described[[2]int32{p.Partition, id}] = true
		}
	}
	for _, b := range m.Brokers {
		one := inspector{in.checks, in.t, address{b.Host, b.Port}.String()}
		for _, dir := range ask[*kmsg.DescribeLogDirsResponse](one, &kmsg.DescribeLogDirsRequest{Version: 4}).Dirs {
			for _, t := range dir.Topics {
				for i := 0; t.Topic == topic && i < len(t.Partitions); i++ {
					listed[[2]int32{t.Partitions[i].Partition, b.NodeID}] = true
				}
			}
		}
	}
	in.that(maps.Equal(described, listed), "%s: Metadata has %v, DescribeLogDirs %v", topic, described, listed)
	ongoing := ask[*kmsg.ListPartitionReassignmentsResponse](in, &kmsg.ListPartitionReassignmentsRequest{})
	in.that(ongoing.ErrorCode == 0 && len(ongoing.Topics) == 0, "the reassignments are %+v", ongoing)
	return all
}

func (in inspector) expect(topic string, want ...[]int32) {
	got := in.replicas(topic)
	in.that(slices.EqualFunc(got, want, slices.Equal), "%s has the replicas %v, want %v", topic, got, want)
}

// reassign assigns the partitions from 0 on, and returns their error codes.
func (in inspector) reassign(topic string, replicas ...[]int32) (codes []int16) {
	t := kmsg.AlterPartitionAssignmentsRequestTopic{Topic: topic}
	for i, list := range replicas {
		t.Partitions = append(t.Partitions,
			kmsg.AlterPartitionAssignmentsRequestTopicPartition{Partition: int32(i), Replicas: list})
	}
	req := &kmsg.AlterPartitionAssignmentsRequest{Topics: []kmsg.AlterPartitionAssignmentsRequestTopic{t}}
	for _, p := range ask[*kmsg.AlterPartitionAssignmentsResponse](in, req).Topics[0].Partitions {
		codes = append(codes, p.ErrorCode)
	}
	return codes
}

func (in inspector) grow(topic string, count int32, assigned ...[]int32) int16 {
	t := kmsg.CreatePartitionsRequestTopic{Topic: topic, Count: count}
	for _, list := range assigned {
		t.Assignment = append(t.Assignment, kmsg.CreatePartitionsRequestTopicAssignment{Replicas: list})
	}
	req := &kmsg.CreatePartitionsRequest{Version: 1, Topics: []kmsg.CreatePartitionsRequestTopic{t}}
	return ask[*kmsg.CreatePartitionsResponse](in, req).Topics[0].ErrorCode
}

// topicResource is a kafka_topic of Terraform's provider for Kafka. The methods create, plan and update
// send what that provider sends, and judge the responses by its rules.
type topicResource struct {
	name               string
	partitions, factor int
	configs            map[string]string
}

func (in inspector) create(r topicResource) {
	t := kmsg.CreateTopicsRequestTopic{Topic: r.name, NumPartitions: int32(r.partitions),
		ReplicationFactor: int16(r.factor)}
	for name, value := range r.configs {
		t.Configs = append(t.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
	}
	req := &kmsg.CreateTopicsRequest{Version: 7, Topics: []kmsg.CreateTopicsRequestTopic{t}}
	got := ask[*kmsg.CreateTopicsResponse](in, req).Topics[0]
	in.that(got.ErrorCode == 0 && int(got.ReplicationFactor) == r.factor,
		"%+v is created with the code %d and the factor %d", r, got.ErrorCode, got.ReplicationFactor)
	in.plan(r)
}

// plan checks that the plan is empty. The factor is the number of replicas, which all partitions must share.
// The configuration is every value that comes from no default.
func (in inspector) plan(r topicResource) {
	all := in.replicas(r.name)
	in.that(len(all) == r.partitions && !slices.ContainsFunc(all, func(l []int32) bool { return len(l) != r.factor }),
		"%+v has the replicas %v", r, all)
	defaults := []kmsg.ConfigSource{kmsg.ConfigSourceDefaultConfig, kmsg.ConfigSourceStaticBrokerConfig,
		kmsg.ConfigSourceDynamicDefaultBrokerConfig}
	req := &kmsg.DescribeConfigsRequest{Version: 2, Resources: []kmsg.DescribeConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: r.name}}}
	set := map[string]string{}
	for _, c := range ask[*kmsg.DescribeConfigsResponse](in, req).Resources[0].Configs {
		if !slices.Contains(defaults, c.Source) {
			set[c.Name] = *c.Value
		}
	}
	in.that(maps.Equal(set, r.configs), "%+v has the configuration %v", r, set)
}

// update replaces the configuration, then changes the factor by dropping the last replicas or by appending unused
// brokers, and then adds partitions.
func (in inspector) update(r topicResource) {
	altered := kmsg.AlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: r.name}
	for name, value := range r.configs {
		altered.Configs = append(altered.Configs, kmsg.AlterConfigsRequestResourceConfig{Name: name, Value: &value})
	}
	req := &kmsg.AlterConfigsRequest{Version: 1, Resources: []kmsg.AlterConfigsRequestResource{altered}}
	in.that(ask[*kmsg.AlterConfigsResponse](in, req).Resources[0].ErrorCode == 0, "%+v is not configured", r)
	all := in.replicas(r.name)
	if len(all) > 0 && len(all[0]) != r.factor {
		brokers := ask[*kmsg.MetadataResponse](in, metadataOfTopic(r.name)).Brokers
		for i := range all {
			for _, b := range slices.Backward(brokers) {
				if !slices.Contains(all[i], b.NodeID) {
					all[i] = append(all[i], b.NodeID)
				}
			}
			all[i] = all[i][:min(r.factor, len(all[i]))]
		}
		codes := in.reassign(r.name, all...)
		in.that(slices.Equal(codes, make([]int16, len(all))), "the assignment %v has the codes %v", all, codes)
		in.expect(r.name, all...)
	}
	if len(all) != r.partitions {
		in.that(in.grow(r.name, int32(r.partitions)) == 0, "%+v gets no partitions", r)
	}
	in.plan(r)
}

// lifeCycle creates a topic with the first factor. It then applies each other one, together with one more partition.
func (in inspector) lifeCycle(name string, factors ...int) {
	in.create(topicResource{name, 3, factors[0], map[string]string{minInSync: "2", "cleanup.policy": "compact"}})
	for i, factor := range factors[1:] {
		in.update(topicResource{name, 4 + i, factor, map[string]string{"retention.ms": fmt.Sprint(1000 + i)}})
	}
}

// TestPlacement_Terraform: the plan is empty after each step in the life of a topic.
func TestPlacement_Terraform(t *testing.T) {
	for name, c := range map[string]struct {
		options Options
		factors []int
	}{
		"one broker":      {Options{}, []int{1, 1}},
		"any replication": {Options{AnyReplication: true}, []int{3, 3, 2, 1}},
		"virtual brokers": {Options{VirtualBrokers: 3, NodeID: new(5)}, []int{2, 3, 1, 2, 2}},
		"both":            {Options{VirtualBrokers: 2, AnyReplication: true}, []int{5, 3, 1, 2}},
	} {
		t.Run(name, func(t *testing.T) {
			c.options.Topics = map[string]string{"segment.ms": "3600000"}
			inspect(t, limited(t, c.options), func(in inspector) { in.lifeCycle("orders", c.factors...) })
		})
	}
}

// TestPlacement_AssignedGrowth: new partitions need as many replicas as partition 0 has, or else all brokers.
func TestPlacement_AssignedGrowth(t *testing.T) {
	inspect(t, limited(t, Options{VirtualBrokers: 2, AnyReplication: true}), func(in inspector) {
		in.create(topicResource{name: "orders", partitions: 1, factor: 3})
		got := []int16{in.grow("orders", 2, []int32{2}), in.grow("orders", 2, []int32{2, 2, 2}),
			in.grow("orders", 3, []int32{2, 1}, []int32{2, 1, 2})}
		refused := kerr.InvalidReplicaAssignment.Code
		in.that(slices.Equal(got, []int16{refused, refused, 0}), "the codes are %v", got)
		in.expect("orders", []int32{1, 2, 1}, []int32{2, 1, 2}, []int32{2, 1, 2})
	})
}

// TestPlacement_OtherBrokers: a stored placement is described with the brokers that exist now.
func TestPlacement_OtherBrokers(t *testing.T) {
	type stored = topicconfig.Placement
	single := placement{brokers: []int32{1}, leader: -1}
	repeating := placement{brokers: []int32{1}, leader: -1, repeats: true}
	nodes := placement{brokers: []int32{4, 0, 2}, leader: 4, inCluster: true}
	for _, c := range []struct {
		brokers placement
		stored  stored
		want    []int32
	}{
		{single, stored{Factor: 2, Assigned: [][]int32{{3, 2}}}, []int32{1}},
		{repeating, stored{Factor: 2, Assigned: [][]int32{{3, 2}}}, []int32{1, 1}},
		{repeating, stored{Factor: 32767}, slices.Repeat([]int32{1}, 16)},
		{nodes, stored{}, []int32{4, 0, 2}},
		{nodes, stored{Factor: 5}, []int32{4, 0, 2}},
		{nodes, stored{Assigned: [][]int32{{2, 0}}}, []int32{2, 4}},
		{nodes, stored{Assigned: [][]int32{{1, 2}}}, []int32{2, 4}},
		{nodes, stored{Assigned: [][]int32{{1, 4, 2}}}, []int32{4, 2, 0}},
		{nodes, stored{Assigned: [][]int32{{}}}, []int32{4}},
		{placement{leader: -1, inCluster: true, repeats: true}, stored{Factor: 2}, nil},
	} {
		c.brokers.Placement = c.stored
		if got := c.brokers.replicas(0); !slices.Equal(got, c.want) {
			t.Errorf("%+v has the replicas %v, want %v", c.brokers, got, c.want)
		}
	}
}

// inspect runs checks through a follower. Each attempt gets a new name for a topic.
func (k *bed) inspect(check func(in inspector, topic string, leader, follower int32)) {
	k.t.Helper()
	k.inOneTerm(func(c *checks, leader, follower int32) {
		topic := fmt.Sprint("topic", len(k.running[leader].Store().Topics()))
		check(inspector{c, k.t, k.running[follower].Addr()}, topic, leader, follower)
	})
}

// TestCluster_Placement shares one cluster among the checks of replication factors and reassignments.
func TestCluster_Placement(t *testing.T) {
	t.Parallel()
	k := newBed(t, Options{})
	k.inspect(func(in inspector, topic string, _, _ int32) { in.lifeCycle(topic, 2, 3, 1, 2, 2) })
	k.inspect(checkReassignments)
	k.inspect(func(in inspector, topic string, leader, follower int32) {
		checkRackOfReplica(k, in, topic, leader, follower)
	})
	checkPlacementSurvives(k)
}

func checkReassignments(in inspector, topic string, leader, follower int32) {
	third, refused := 6-leader-follower, kerr.InvalidReplicaAssignment.Code
	in.create(topicResource{name: topic, partitions: 4, factor: 2})
	before := in.replicas(topic)
	codes := in.reassign(topic, []int32{third, leader}, []int32{follower, third}, []int32{leader, leader},
		[]int32{third, follower, leader})
	if in.that(slices.Equal(codes, []int16{0, refused, refused, 0}), "the codes are %v", codes); len(before) != 4 {
		return
	}
	codes = []int16{in.grow(topic, 5, []int32{1, 2, 3}), in.grow(topic, 5, []int32{leader, third})}
	in.that(slices.Equal(codes, []int16{refused, 0}), "new partitions have the codes %v", codes)
	in.expect(topic, []int32{third, leader}, before[1], before[2], []int32{third, follower, leader},
		[]int32{leader, third})

	elect := func(topics ...kmsg.ElectLeadersRequestTopic) (got []int16) {
		req := &kmsg.ElectLeadersRequest{Version: 2, Topics: topics}
		for _, t := range ask[*kmsg.ElectLeadersResponse](in, req).Topics {
			for i := 0; t.Topic == topic && i < len(t.Partitions); i++ {
				got = append(got, int16(t.Partitions[i].Partition), t.Partitions[i].ErrorCode)
			}
		}
		return got
	}
	failed := kerr.PreferredLeaderNotAvailable.Code
	codes = elect(kmsg.ElectLeadersRequestTopic{Topic: topic, Partitions: []int32{0, 1}})
	in.that(slices.Equal(codes, []int16{0, failed, 1, kerr.ElectionNotNeeded.Code}), "two elections: %v", codes)
	codes = elect()
	in.that(slices.Equal(codes, []int16{0, failed, 3, failed}), "all elections: %v", codes)
}

// checkRackOfReplica: the leader sends a consumer only to a follower that Metadata lists as a replica.
func checkRackOfReplica(k *bed, in inspector, topic string, leader, follower int32) {
	in.create(topicResource{name: topic, partitions: 1, factor: 2})
	in.reassign(topic, []int32{leader, follower})
	for rack, want := range map[int32]int32{follower: follower, 6 - leader - follower: -1} {
		p := kmsg.NewFetchRequestTopicPartition()
		req := kmsg.NewPtrFetchRequest()
		req.Version, req.Rack = 12, fmt.Sprint("rack", rack)
		req.Topics = []kmsg.FetchRequestTopic{{Topic: topic, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
		got := at[*kmsg.FetchResponse](k, leader, req).Topics[0].Partitions[0]
		in.that(got.ErrorCode == 0 && got.PreferredReadReplica == want, "rack %d gets %+v, want %d", rack, got, want)
	}
}

// checkPlacementSurvives restarts a follower with a new disk, and makes it the leader. It then serves a backup.
func checkPlacementSurvives(k *bed) {
	var pair, ordered topicResource
	var renewed int32
	k.inspect(func(in inspector, topic string, leader, follower int32) {
		pair, ordered = topicResource{topic, 2, 2, nil}, topicResource{topic + "-ordered", 1, 3, nil}
		renewed = 6 - leader - follower
		in.create(pair)
		in.create(ordered)
		in.that(slices.Max(in.reassign(pair.name, []int32{follower, leader})) == 0, "%s stays", pair.name)
		in.that(slices.Max(in.reassign(ordered.name, []int32{3, 1, 2})) == 0, "%s stays", ordered.name)
	})
	k.kill(renewed)
	k.disks[renewed] = oncelog.NewMemFS()
	k.start(renewed)
	until(k.t, "the node with the new disk leads", func() bool {
		return k.running[k.inSync()].Node().Transfer(k.t.Context(), renewed) == nil
	})
	k.inspect(func(in inspector, _ string, _, _ int32) {
		in.plan(pair)
		in.expect(ordered.name, []int32{3, 1, 2})
	})

	var disk *oncelog.MemFS
	var backup string
	attempts := 0
	until(k.t, "the backup is made", func() bool {
		leader := k.inSync()
		attempts++
		disk, backup = k.disks[leader], fmt.Sprint("/backup", attempts)
		return k.running[leader].Store().Snapshot(k.t.Context(), backup) == nil
	})
	b, err := Start(backup, Options{VirtualBrokers: 3, Store: oncelog.Options{FS: disk}})
	if err != nil {
		k.t.Fatal(err)
	}
	k.t.Cleanup(func() { b.Close(k.t.Context()) })
	inspect(k.t, b, func(in inspector) {
		in.plan(pair)
		in.expect(ordered.name, []int32{3, 1, 2})
	})
}
