package broker

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/internal/cluster/member"
)

// routing is the state of one request at a node of a cluster.
type routing struct {
	cluster *clustered
	q       *request
	call    *call // of q; its role is replaced while the request waits for a leader
	how     route

	refused  *refusal.Error // why this node cannot answer; nil: it can
	closes   bool           // the connection is closed after the response
	admitted bool           // the request is counted in conn.admitted
}

// How long requests wait.
const (
	// settleMax is counted from the loss of a leader. Most elections are shorter, and a client that
	// is answered after one goes straight to the right node.
	settleMax  = 2 * time.Second
	readyMax   = 5 * time.Second // for a node that has no store of the cluster yet
	confirmMax = 3 * time.Second
)

// checkLeadership is the second check of a request: whether this node may answer it. If not, it returns the
// leader's response, a refusal that sends the client to another node, or a reply that closes the connection.
func (q *request) checkLeadership(req kmsg.Request) (answer reply, done bool) {
	k := q.conn.broker.cluster
	if k == nil {
		return reply{}, false
	}
	r, c := &q.routing, &q.call
	*r = routing{cluster: k, q: q, call: c, how: q.api.leadership.routeOf(req)}
	if r.how.place == atAny {
		return hangUpQuietly, !r.mayAnswerHere(req)
	}
	if !c.serves() {
		if answer, done := r.redirect(req); done {
			return answer, true
		}
	}
	if nearby := r.isNearby(req); !nearby && !c.serves() || r.how.confirms && !c.confirm() {
		r.refused = c.errAbsent(r.how)
	}
	if batches, ok := req.(*kmsg.ProduceRequest); ok && r.mayOvertake(batches) {
		return hangUpQuietly, true
	}
	if r.refused == nil {
		return reply{}, false
	}
	return r.refuse(req)
}

// refuse answers a request that this node cannot serve. It makes one exception, for which it returns false:
// the handler of a request for metadata may report what the node knows, without naming a leader.
func (r *routing) refuse(req kmsg.Request) (answer reply, done bool) {
	c := r.call
	// Clients repeat a request that any node should answer on an open connection. They choose another node
	// only when they have none.
	r.closes = r.how.place == atLeader
	if r.how == forMetadata {
		authorizes := c.isCurrent() || c.acls.Exempt(c.client.user)
		if r.wouldMislead(req) || (!authorizes && listsTopics(req)) {
			return hangUpQuietly, true
		}
		if authorizes {
			r.refused = nil
			return reply{}, false
		}
	}
	return r.finish(req, r.q.api.refuse(c, req, r.refused)), true
}

// wouldMislead reports whether a client is better off without the metadata of this node, which has no leader.
//
// Clients replace their brokers by those of the response, so a partial list is worse than none. That holds for the
// commands too, because scripts repeat one until it succeeds, to wait for a cluster that is starting.
//
// A node that has not been confirmed since its start may have missed any change of the topics. A client would keep the
// id of a deleted topic, or spread its keys over too few partitions. So the node describes no topic, just as a broker of
// Kafka serves no client before it has caught up. Later it describes them with their real ids, also while it is cut
// off, as Kafka does. It must not leave out an id instead: librdkafka takes the zero id for a new topic, and franz-go
// keeps it.
func (r *routing) wouldMislead(req kmsg.Request) bool {
	if !r.cluster.look().isMajority(len(r.call.endpoints().brokers())) {
		return true
	}
	m, isMetadata := req.(*kmsg.MetadataRequest)
	onlyBrokers := isMetadata && len(m.Topics) == 0 && !asksForAll(m)
	return !onlyBrokers && !acceptsOutdated(req) && r.cluster.lease.confirmed.Load() == nil
}

// acceptsOutdated reports whether a request asks for what the node has, however old that is.
func acceptsOutdated(req kmsg.Request) (accepts bool) {
	if m, ok := req.(*kmsg.MetadataRequest); ok {
		_, accepts = findTag(&m.UnknownTags, member.OutdatedTag)
	}
	return accepts
}

// handle runs the handler of a request that has passed checkLeadership. The guard can see the request meanwhile.
func (r *routing) handle(req kmsg.Request) reply {
	q := r.q
	if r.how.place == atAny {
		answer := q.api.handle(r.call, req)
		if req.Key() == kmsg.DescribeLogDirs.Int16() && r.call.ending.Err() != nil {
			return hangUpQuietly
		}
		return answer
	}
	if req.Key() == produceKey {
		q.conn.appending.Store(q)
		defer q.conn.appending.Store(nil)
	}
	if !r.closes {
		r.admitted = true
		q.conn.admitted.Add(1)
	}
	return r.finish(req, q.api.handle(r.call, req))
}

// finish has the errors of a response confirmed before it is sent.
func (r *routing) finish(req kmsg.Request, answer reply) reply {
	fetch, _ := req.(*kmsg.FetchRequest) // Other requests would keep their frames in memory during the wait.
	if wait := answer.wait; wait != nil {
		answer.wait = func(ctx context.Context) kmsg.Response { return r.vouch(fetch, wait(ctx)) }
	} else if answer.response != nil {
		answer.response = r.vouch(fetch, answer.response)
	}
	answer.closes = answer.closes || r.closes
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
func (r *routing) redirect(req kmsg.Request) (answer reply, done bool) {
	if !r.awaitReady(readyMax) {
		return hangUpQuietly, true
	}
	for tries := 0; ; tries++ {
		leader := r.awaitLeader()
		switch {
		case leader < 0 || r.q.conn.origin != nil:
			return reply{}, false
		case r.how.place == atEach:
			return ready(req.ResponseKind()), true
		case r.how.place != atLeader:
			return reply{}, false
		}
		resp, err := r.forward(leader, req, r.how != toController)
		switch changes := r.how == toController; {
		case err == nil && (changes || tries >= forwardsMax || !hasCode(resp, r.how.elsewhere)):
			return ready(resp), true
		case r.cluster.closing.Load() || r.call.ctx.Err() != nil:
			return hangUpQuietly, true
		case changes: // the leader may have made the change
			r.how.elsewhere = errorcode.RequestTimedOut
			r.refused = r.call.errAbsent(r.how)
			return reply{}, false
		case tries >= forwardsMax:
			return reply{}, false
		}
		r.cluster.awaitNews(r.call.ctx, r.cluster.news.Load(), time.Now().Add(watchPause))
	}
}

// forwardsMax is how often a request without an effect is forwarded again.
const forwardsMax = 3

// mayAnswerHere reports whether this node may answer a request that needs no leader. A node that cannot confirm
// the cluster's ACLs neither allows nor denies anything by them. Users who need no ACL can still ask it for its
// status.
func (r *routing) mayAnswerHere(req kmsg.Request) bool {
	c := r.call
	key, exempt := kmsg.Key(req.Key()), c.acls.Exempt(c.client.user)
	if r.q.api.authentication == beforeLogin || key == kmsg.DescribeQuorum && exempt { // see conn.storedUsers
		return true
	}
	if key == kmsg.DescribeQuorum && r.cluster.look().Leader < 0 && !c.isCurrent() { // the command asks the next node
		return false
	}
	if key != kmsg.DescribeQuorum && !r.awaitReady(readyMax) {
		return false
	}
	needed := !exempt || key == kmsg.DescribeConfigs
	if needed || r.how.confirms && r.cluster.look().otherLeader() >= 0 {
		return r.awaitConfirmed() || !needed
	}
	return true
}

// isReady reports whether the role has the cluster's users, rules and topics, perhaps old ones.
func (r *role) isReady() bool {
	return r.isLeading() || r.clusterID != "" && r.cluster.look().hasJoined()
}

// awaitReady loads roles until one is ready, and reports whether that has happened in time.
func (r *routing) awaitReady(most time.Duration) bool {
	for until := time.Now().Add(most); ; {
		n := r.cluster.news.Load()
		if r.call.use(r.cluster.broker.role()); r.call.isReady() {
			return true
		}
		if !r.cluster.awaitNews(r.call.ctx, n, until) {
			return false
		}
	}
}

// awaitLeader loads roles until one serves as the leader, or another node leads. It returns that other node, or -1.
func (r *routing) awaitLeader() int32 {
	for began := time.Now(); ; {
		n := r.cluster.news.Load()
		if r.call.use(r.cluster.broker.role()); r.call.serves() {
			return -1
		}
		if leader := r.cluster.look().otherLeader(); leader >= 0 {
			return leader
		}
		if !n.unsettled.IsZero() && n.unsettled.Before(began) {
			began = n.unsettled
		}
		if !r.cluster.awaitNews(r.call.ctx, n, began.Add(settleMax)) {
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
func (r *role) confirm() bool {
	if r.ending.Err() != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(r.ending, confirmMax)
	defer cancel()
	return r.cluster.node.Confirm(ctx) == nil && r.ending.Err() == nil
}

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
	// clusterOnly is set for an API that a single broker does not have.
	clusterOnly bool
}

var (
	toPartition     = route{place: atPartition, elsewhere: errorcode.NotLeaderOrFollower}
	fromPartition   = route{place: atPartition, elsewhere: errorcode.NotLeaderOrFollower, confirms: true}
	toCoordinator   = route{place: atCoordinator, elsewhere: errorcode.NotCoordinator}
	fromCoordinator = route{place: atCoordinator, elsewhere: errorcode.NotCoordinator, confirms: true}
	fromEach        = route{place: atEach, elsewhere: errorcode.CoordinatorLoadInProgress, confirms: true}
	toController    = route{place: atLeader, elsewhere: errorcode.NotController, confirms: true}
	fromController  = route{place: atLeader, elsewhere: errorcode.RequestTimedOut, confirms: true}
	forMetadata     = route{place: atLeader, elsewhere: errorcode.LeaderNotAvailable}
	forCoordinator  = route{place: atLeader, elsewhere: errorcode.CoordinatorNotAvailable}
	forProducerID   = route{place: atLeader, elsewhere: errorcode.CoordinatorLoadInProgress}
	ofNode          = route{place: atAny}
	ofUsers         = route{place: atAny, confirms: true} // it depends on what is stored
	ofCluster       = route{place: atAny, confirms: true, clusterOnly: true}
)

// router declares which node answers the requests of an API. It is a route or a routeFunc.
type router interface {
	routeOf(kmsg.Request) route
}

func (r route) routeOf(kmsg.Request) route { return r }

// routeFunc chooses the route by the content of a request. The leader accepts all such APIs from other nodes.
type routeFunc func(kmsg.Request) route

func (f routeFunc) routeOf(req kmsg.Request) route { return f(req) }

// isForwarded reports whether a follower may forward requests of an API to the leader.
func (a *api) isForwarded() bool {
	how, fixed := a.leadership.(route)
	return !fixed || how.place == atLeader
}
