package broker

import (
	"fmt"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
)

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
