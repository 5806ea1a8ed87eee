package broker

import (
	"context"
	"slices"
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
	ofUsers         = route{place: atAny, confirms: true} // it depends on what is stored
)

// routes has the route of every API.
var routes = map[kmsg.Key]route{
	kmsg.ApiVersions: ofNode, kmsg.SASLHandshake: ofNode, kmsg.SASLAuthenticate: ofNode, kmsg.DescribeQuorum: ofNode,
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

// routeOf returns the route of a request: that of its API, with three exceptions.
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
	case *kmsg.DescribeConfigsRequest:
		if slices.ContainsFunc(r.Resources, namesBroker) { // only that node knows its properties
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
	if !c.serves() {
		if answer, done := c.redirect(req, &how); done {
			return answer
		}
	}
	if nearby := c.isNearby(req); !nearby && !c.serves() || how.confirms && !c.confirm() {
		c.absent = c.errAbsent(how)
	}
	if batches, ok := req.(*kmsg.ProduceRequest); ok {
		if c.mayOvertake(batches) {
			return hangUpQuietly
		}
		c.conn.appending.Store(c)
		defer c.conn.appending.Store(nil)
	}
	switch {
	case c.absent == nil:
		c.admit()
	case how.place == atEach:
		return ready(refusedList(req, how.elsewhere))
	case how.place == atLeader:
		return c.sendAway(req, how, handle)
	}
	return c.handleAndVouch(req, how, handle)
}

// handleAndVouch runs a handler, and checks the errors of its response.
func (c *call) handleAndVouch(req kmsg.Request, how route, handle func(*call, kmsg.Request) reply) reply {
	answer := handle(c, req)
	if wait := answer.wait; wait != nil {
		answer.wait = func(ctx context.Context) kmsg.Response { return c.vouch(c.preferLeader(req, wait(ctx)), how) }
	} else if answer.response != nil {
		answer.response = c.vouch(c.preferLeader(req, answer.response), how)
	}
	return answer
}

// sendAway answers a request that any node should be able to answer, although this one reaches no
// leader. It closes the connection afterwards, because clients repeat such requests on a connection that
// is open, and choose a node again only when there is none.
func (c *call) sendAway(req kmsg.Request, how route, handle func(*call, kmsg.Request) reply) reply {
	if how == forMetadata {
		// Clients replace their brokers and topics by those of the response, so a partial list is worse
		// than none.
		authorizes := c.isCurrent() || c.acls.Exempt(c.user)
		if !c.cluster.look().isMajority(len(c.brokers())) || !authorizes && listsTopics(req) {
			return hangUpQuietly
		}
		if authorizes { // the handler says what the node knows, and names no leader
			c.absent = nil
		}
	}
	answer := c.handleAndVouch(req, how, handle)
	answer.closes = true
	return answer
}

// listsTopics reports whether a request asks for all topics.
func listsTopics(req kmsg.Request) bool {
	switch r := req.(type) {
	case *kmsg.MetadataRequest:
		return asksForAll(r)
	case *kmsg.DescribeTopicPartitionsRequest:
		return len(r.Topics) == 0
	}
	return false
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
		resp, err := c.forward(leader, req, *how != toController)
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
		c.cluster.awaitNews(c.ctx, c.cluster.news.Load(), time.Now().Add(watchPause))
	}
}

// forwardsMax is how often a request without an effect is forwarded again.
const forwardsMax = 3

// answerHere answers a request that every node can answer. A node that cannot confirm the cluster's ACLs
// neither allows nor denies anything by them: it closes the connection. Users who need no ACL can still
// ask it for its status.
func (c *call) answerHere(req kmsg.Request, how route, handle func(*call, kmsg.Request) reply) reply {
	key, free := kmsg.Key(req.Key()), c.acls.Exempt(c.user)
	if slices.Contains(loginAPIs, req.Key()) || key == kmsg.DescribeQuorum && free { // logIn has its own check
		return handle(c, req)
	}
	if key == kmsg.DescribeQuorum && c.cluster.look().Leader < 0 && !c.isCurrent() { // the command asks the next node
		return hangUpQuietly
	}
	if key != kmsg.DescribeQuorum && !c.awaitReady(readyMax) {
		return hangUpQuietly
	}
	needed := !free || key == kmsg.DescribeConfigs
	if (needed || how.confirms && c.cluster.look().otherLeader() >= 0) && !c.awaitConfirmed() && needed {
		return hangUpQuietly
	}
	answer := handle(c, req)
	if key == kmsg.DescribeLogDirs && c.ending.Err() != nil {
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
		if !c.cluster.awaitNews(c.ctx, n, until) {
			return false
		}
	}
}

// awaitLeader loads roles until one serves as the leader, or another node leads. It returns that other node, or -1.
func (c *call) awaitLeader() int32 {
	for began := time.Now(); ; {
		n := c.cluster.news.Load()
		if c.role = c.Broker.role(); c.serves() {
			return -1
		}
		if leader := c.cluster.look().otherLeader(); leader >= 0 {
			return leader
		}
		if !n.unsettled.IsZero() && n.unsettled.Before(began) {
			began = n.unsettled
		}
		if !c.cluster.awaitNews(c.ctx, n, began.Add(settleMax)) {
			return -1
		}
	}
}

// awaitNews reports whether there is something newer than n, before a time.
func (k *clustered) awaitNews(ctx context.Context, n *news, until time.Time) bool {
	timer := time.NewTimer(time.Until(until))
	defer timer.Stop()
	select {
	case <-n.next:
		return time.Now().Before(until)
	case <-timer.C:
	case <-ctx.Done():
	case <-k.broker.stopping.Done():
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
