package broker

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/fetchsession"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/log"
)

// Consumers that name their rack read from a follower in it (KIP-392). The leader sends them there.

// isNearby reports whether this follower serves a request about partitions: a Fetch from its rack, or
// DescribeProducers, which tools send to any replica. It must hear from a leader, and have its lease. A standby
// serves neither.
//
// The leader sends clients here as soon as it has committed a topic or an ACL, which may be before this
// node has applied it. So the follower catches up before it refuses a Fetch.
func (r *routing) isNearby(req kmsg.Request) bool {
	fetch, ok := req.(*kmsg.FetchRequest)
	wanted := r.isFromOwnRack(req) || req.Key() == kmsg.DescribeProducers.Int16()
	if !wanted || r.call.leads || r.cluster.look().otherLeader() < 0 || r.cluster.look().IsStandby() {
		return false
	}
	if r.call.ending.Err() == nil && r.call.isCurrent() && (!ok || r.hasPartitions(fetch)) {
		return true
	}
	return r.awaitConfirmed() && !r.call.leads && r.call.ending.Err() == nil
}

// isFromOwnRack reports whether a request is a Fetch of a consumer in the rack of this node.
func (r *routing) isFromOwnRack(req kmsg.Request) bool {
	fetch, ok := req.(*kmsg.FetchRequest)
	return ok && fetch.Rack != "" && fetch.Rack == r.call.options.Rack
}

// preferLeader names the last known leader as the preferred replica for each partition that a follower refuses. While
// the leader epoch stays the same, franz-go ignores most errors and asks this follower again for 30 minutes. It does
// follow a preferred replica.
//
// Any client that names a rack may have been sent here, also by a node that took this one for the leader.
func (r *routing) preferLeader(req *kmsg.FetchRequest, resp *fetchResponse) {
	leader := r.cluster.look().lastLeader
	if r.call.leads || req.Rack == "" || leader == r.call.topology.node() {
		return
	}
	for i := range resp.Topics {
		for k := range resp.Topics[i].Partitions {
			if p := &resp.Topics[i].Partitions[k]; p.ErrorCode != errorcode.None {
				p.PreferredReadReplica = leader
			}
		}
	}
}

// hasPartitions reports whether the store has all partitions that a Fetch names, and the user may read them.
func (r *routing) hasPartitions(req *kmsg.FetchRequest) bool {
	for i := range req.Topics {
		t := &req.Topics[i]
		name, err := r.call.topicName(t.Topic, t.TopicID, req.Version >= fetchByID)
		if err != nil || !r.call.access.can(kmsg.ACLOperationRead, kmsg.ACLResourceTypeTopic, name) {
			return false
		}
		last := oncelog.TopicPartition{Topic: name} // A topic that has a partition has all before it.
		for k := range t.Partitions {
			last.Index = max(last.Index, t.Partitions[k].Partition)
		}
		if _, err := r.call.store.Find(last); err != nil {
			return false
		}
	}
	return true
}

// isTrueNearby reports whether a follower may answer a Fetch with a code. It replaces all others by
// NOT_LEADER_OR_FOLLOWER.
func isTrueNearby(code int16) bool {
	switch code {
	case errorcode.OffsetOutOfRange, errorcode.OffsetNotAvailable, errorcode.FencedLeaderEpoch, errorcode.UnknownLeaderEpoch:
		return true
	}
	return false
}

// nearer is the reason why a Fetch gets no records from the leader: a follower is nearer.
type nearer struct {
	node    int32
	offsets log.Frontiers
}

func (*nearer) Error() string { return "a follower is in the rack of the client" }

// fill completes the answer for the partition, which has no error code.
func (n *nearer) fill(a *kmsg.FetchResponseTopicPartition) {
	a.HighWatermark, a.LastStableOffset, a.LogStartOffset = n.offsets.HighWatermark, n.offsets.LastStable, n.offsets.LogStart
	a.PreferredReadReplica = n.node
}

// racks decides where the partitions of one Fetch are read.
type racks struct {
	followers []int32 // in the client's rack, if this node leads and is not in it
	follows   bool    // this node is a follower, and the client names its rack
	asked     bool    // a follower has asked the leader how far it is
	confirmed bool

	topic  string // whose placement was looked up last
	placed placement
}

// racksOf returns where a client in a rack reads.
func (c *call) racksOf(rack string) racks {
	switch {
	case c.cluster == nil || rack == "":
		return racks{}
	case !c.leads:
		return racks{follows: true}
	case rack == c.options.Rack:
		return racks{}
	}
	return racks{followers: c.cluster.look().inRack(rack, c.endpoints().listenerID())}
}

// hasReplica reports whether the leader has a follower in the client's rack to which it can send the client.
func (r *racks) hasReplica(of *role, l *log.Log) bool {
	return len(r.followers) > 0 && len(r.replicasInRack(of, l.Partition())) > 0
}

// replicasInRack returns the followers in the client's rack that are described as replicas of a partition. The Java
// client does not read from any other node. It would ask the leader again and again, and never get a record.
func (r *racks) replicasInRack(of *role, tp oncelog.TopicPartition) []int32 {
	if r.topic != tp.Topic {
		config, _ := of.store.TopicConfig(tp.Topic) // if it was deleted meanwhile, any node reports that
		r.topic, r.placed = tp.Topic, of.placementOf(&config)
	}
	return among(r.followers, r.placed.replicas(tp.Index))
}

var errNotYet = refusal.New(errorcode.OffsetNotAvailable, "this follower does not have the offset yet")

// checkRack returns a *nearer if the client is to read a partition at a follower. A follower returns
// errNotYet for an offset that may exist on the leader only.
func (c *call) checkRack(r *racks, p *fetchsession.Watched) error {
	inLog := p.At.LogStart <= p.Offset && p.Offset <= p.At.HighWatermark
	if inLog && len(r.followers) > 0 {
		if near := r.replicasInRack(c.role, p.Log.Partition()); len(near) > 0 {
			return &nearer{near[int(p.Index)%len(near)], p.At}
		}
	}
	if !r.follows || p.Offset <= p.At.HighWatermark {
		return nil
	}
	if !r.asked {
		r.asked, r.confirmed = true, c.confirm()
	}
	if !r.confirmed {
		return errNotYet
	}
	return nil
}
