package broker

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/internal/cluster/member"
)

// place is where in a cluster a request is answered.
type place uint8

const (
	atAny         place = iota // on the node that has it
	atPartition                // on the leader; the others name it
	atCoordinator              // on the leader; the client asks for it again
	atEach                     // a list that clients collect from all nodes; that of a follower is empty
	atLeader                   // on the leader; the others forward it
)

// route says how a node of a cluster treats the requests of an API.
type route struct {
	place place
	// elsewhere is the code of a node that cannot answer. Clients try again after it.
	elsewhere int16
	// confirms is set for reads that must have all that was acknowledged before, and for changes
	// that succeed without a write if they find nothing to do.
	confirms bool
}

var (
	toPartition     = route{atPartition, errorcode.NotLeaderOrFollower, false}
	fromPartition   = route{atPartition, errorcode.NotLeaderOrFollower, true}
	toCoordinator   = route{atCoordinator, errorcode.NotCoordinator, false}
	fromCoordinator = route{atCoordinator, errorcode.NotCoordinator, true}
	fromEach        = route{atEach, errorcode.CoordinatorLoadInProgress, true}
	toController    = route{atLeader, errorcode.NotController, true}
	fromController  = route{atLeader, errorcode.RequestTimedOut, true}
	forMetadata     = route{atLeader, errorcode.LeaderNotAvailable, false}
	forProducerID   = route{atLeader, errorcode.CoordinatorLoadInProgress, false}
	ofNode          = route{place: atAny}
	ofUsers         = route{place: atAny, confirms: true} // it depends on stored users or rules
)

// routes has the route of every API.
var routes = map[kmsg.Key]route{
	kmsg.ApiVersions: ofNode, kmsg.SASLHandshake: ofUsers, kmsg.SASLAuthenticate: ofNode, kmsg.DescribeQuorum: ofNode,
	kmsg.DescribeLogDirs: ofUsers, kmsg.AlterReplicaLogDirs: ofUsers, kmsg.DescribeClientQuotas: ofUsers, kmsg.AlterClientQuotas: ofUsers,
	kmsg.AddRaftVoter: ofUsers, kmsg.RemoveRaftVoter: ofUsers, kmsg.UpdateFeatures: ofUsers, kmsg.DescribeCluster: ofUsers,

	kmsg.Produce: toPartition, kmsg.Fetch: toPartition,
	kmsg.DeleteRecords: fromPartition, kmsg.WriteTxnMarkers: fromPartition,
	kmsg.ListOffsets: fromPartition, kmsg.OffsetForLeaderEpoch: fromPartition, kmsg.DescribeProducers: fromPartition,

	kmsg.InitProducerID: toCoordinator, kmsg.AddPartitionsToTxn: toCoordinator, kmsg.AddOffsetsToTxn: toCoordinator, kmsg.EndTxn: toCoordinator,
	kmsg.TxnOffsetCommit: toCoordinator, kmsg.OffsetCommit: toCoordinator,
	kmsg.JoinGroup: toCoordinator, kmsg.SyncGroup: toCoordinator, kmsg.Heartbeat: toCoordinator, kmsg.LeaveGroup: toCoordinator,
	kmsg.ConsumerGroupHeartbeat: toCoordinator,

	kmsg.OffsetFetch: fromCoordinator, kmsg.DescribeGroups: fromCoordinator, kmsg.ConsumerGroupDescribe: fromCoordinator, kmsg.DescribeTransactions: fromCoordinator,
	kmsg.OffsetDelete: fromCoordinator, kmsg.DeleteGroups: fromCoordinator,
	kmsg.ListGroups: fromEach, kmsg.ListTransactions: fromEach,

	kmsg.Metadata: forMetadata, kmsg.DescribeTopicPartitions: forMetadata, kmsg.FindCoordinator: {atLeader, errorcode.CoordinatorNotAvailable, false},

	kmsg.CreateTopics: toController, kmsg.DeleteTopics: toController, kmsg.CreatePartitions: toController, kmsg.AlterConfigs: toController,
	kmsg.IncrementalAlterConfigs: toController, kmsg.CreateACLs: toController, kmsg.DeleteACLs: toController, kmsg.AlterUserSCRAMCredentials: toController,
	kmsg.ElectLeaders: toController, kmsg.AlterPartitionAssignments: toController, kmsg.ListPartitionReassignments: toController,

	kmsg.DescribeConfigs: fromController, kmsg.ListConfigResources: fromController, kmsg.DescribeACLs: fromController, kmsg.DescribeUserSCRAMCredentials: fromController,
}

// routeOf returns the route of a request: that of its API, with two exceptions.
func routeOf(req kmsg.Request) route {
	switch r := req.(type) {
	case *kmsg.InitProducerIDRequest:
		if r.TransactionalID == nil {
			return forProducerID
		}
	case *kmsg.AlterPartitionAssignmentsRequest:
		if len(r.Topics) == 1 && r.Topics[0].Topic == member.MetadataTopic { // the leader's role would end under it
			return ofUsers
		}
	}
	return routes[kmsg.Key(req.Key())]
}

// routed puts the routes before the handlers.
func routed(table map[int16]api) map[int16]api {
	for key, a := range table {
		handle := a.handle
		a.handle = func(c *call, req kmsg.Request) reply { return c.route(req, handle) }
		table[key] = a
	}
	return table
}

// How long requests wait.
const (
	// settleMax is counted from the loss of a leader. Most elections are shorter, and a client that
	// is answered after one goes straight to the right node.
	settleMax  = 2 * time.Second
	readyMax   = 5 * time.Second // for a node that has no store of the cluster yet
	confirmMax = 3 * time.Second
)

// route has a handler or the leader answer a request, or refuses it as one for another node.
func (c *call) route(req kmsg.Request, handle func(*call, kmsg.Request) reply) reply {
	how := routeOf(req)
	if how.place == atAny {
		return c.answerHere(req, how, handle)
	}
	if !c.isLeading() {
		if answer, done := c.redirect(req, &how); done {
			return answer
		}
	}
	if !c.isLeading() && !c.isNearby(req) || how.confirms && !c.confirm() {
		c.absent = c.errAbsent(how)
	}
	if batches, ok := req.(*kmsg.ProduceRequest); ok && c.mayOvertake(batches) {
		return hangUpQuietly
	}
	if c.absent != nil && how.place == atEach {
		return ready(refusedList(req, how.elsewhere))
	}
	if how == forMetadata { // its handlers say what the node knows, and name no leader
		c.absent = nil
	}
	answer := handle(c, req)
	if wait := answer.wait; wait != nil {
		answer.wait = func(ctx context.Context) kmsg.Response { return c.vouch(wait(ctx), how) }
	} else if answer.response != nil {
		answer.response = c.vouch(answer.response, how)
	}
	return answer
}

// redirect waits for a leader. If that is another node, it answers the requests that need no handler.
func (c *call) redirect(req kmsg.Request, how *route) (answer reply, done bool) {
	if !c.awaitReady(readyMax) {
		return hangUpQuietly, true
	}
	for tries := 0; ; tries++ {
		leader := c.awaitLeader()
		switch {
		case leader < 0 || c.conn.origin != nil:
			return reply{}, false
		case how.place == atEach:
			return ready(req.ResponseKind()), true
		case how.place != atLeader:
			return reply{}, false
		}
		resp, err := c.forward(leader, req)
		switch changes := *how == toController; {
		case err == nil && (changes || tries >= forwardsMax || !hasCode(resp, how.elsewhere)):
			return ready(resp), true
		case c.cluster.closing.Load() || c.ctx.Err() != nil:
			return hangUpQuietly, true
		case changes: // the leader may have made the change
			how.elsewhere = errorcode.RequestTimedOut
			c.absent = c.errAbsent(*how)
			return reply{}, false
		case tries >= forwardsMax:
			return reply{}, false
		}
		c.awaitNews(c.cluster.news.Load(), time.Now().Add(watchPause))
	}
}

// forwardsMax is how often a request without an effect is forwarded again.
const forwardsMax = 3

// answerHere answers a request that every node can answer. A node that does not know the cluster's
// users and rules refuses no client, which would give up: it closes the connection.
func (c *call) answerHere(req kmsg.Request, how route, handle func(*call, kmsg.Request) reply) reply {
	key := kmsg.Key(req.Key())
	switch key {
	case kmsg.ApiVersions, kmsg.SASLHandshake, kmsg.SASLAuthenticate: // these work while a node waits
	case kmsg.DescribeQuorum: // also this, for a user who needs no stored rule
		if !c.isReady() && !c.canCluster(kmsg.ACLOperationDescribe) {
			return hangUpQuietly
		}
	default:
		if !c.awaitReady(readyMax) {
			return hangUpQuietly
		}
	}
	if how.confirms && !c.isLeading() && c.cluster.look().otherLeader() >= 0 && c.confirm() {
		c.cluster.refresh()
		c.role = c.Broker.role()
	}
	answer := handle(c, req)
	if key == kmsg.SASLAuthenticate && answer.closes && !c.isReady() || key == kmsg.DescribeLogDirs && c.ending.Err() != nil {
		return hangUpQuietly
	}
	return answer
}

// isReady reports whether the role has the cluster's users, rules and topics, perhaps old ones.
func (c *call) isReady() bool { return c.isLeading() || c.clusterID != "" && c.cluster.look().votes() }

// awaitReady loads roles until one is ready, and reports whether that has happened in time.
func (c *call) awaitReady(most time.Duration) bool {
	for until := time.Now().Add(most); ; {
		n := c.cluster.news.Load()
		if c.role = c.Broker.role(); c.isReady() {
			return true
		}
		if !c.awaitNews(n, until) {
			return false
		}
	}
}

// awaitLeader loads roles until one leads, or another node does. It returns that other node, or -1.
func (c *call) awaitLeader() int32 {
	for began := time.Now(); ; {
		n := c.cluster.news.Load()
		if c.role = c.Broker.role(); c.isLeading() {
			return -1
		}
		if leader := c.cluster.look().otherLeader(); leader >= 0 {
			return leader
		}
		if !n.unsettled.IsZero() && n.unsettled.Before(began) {
			began = n.unsettled
		}
		if !c.awaitNews(n, began.Add(settleMax)) {
			return -1
		}
	}
}

// awaitNews reports whether there is something newer than n, before a time.
func (c *call) awaitNews(n *news, until time.Time) bool {
	timer := time.NewTimer(time.Until(until))
	defer timer.Stop()
	select {
	case <-n.next:
		return time.Now().Before(until)
	case <-timer.C:
	case <-c.ctx.Done():
	case <-c.stopping.Done():
	}
	return false
}

// confirm reports whether the role still lasts, and its store has all that was acknowledged before.
func (c *call) confirm() bool {
	if c.ending.Err() != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(c.ending, confirmMax)
	defer cancel()
	return c.cluster.node.Confirm(ctx) == nil && c.ending.Err() == nil
}
