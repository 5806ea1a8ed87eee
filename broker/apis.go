package broker

import (
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/internal/weight"
)

// apiEntry describes one Kafka API. The zero value of a check or of the order is not valid, and
// TestAPIs_DeclareChecks reports it.
type apiEntry struct {
	handler
	authentication authentication // see conn.checkAuthentication
	leadership     router         // see request.checkLeadership
	authorization  authorization  // the handler does it; see access.go
	order          order
	refuse         refuser // nil if every node answers the API
}

// apiTable has every Kafka API that the broker serves. The columns are the fields of apiEntry: the versions with
// the handler, the three checks, the order within a connection, and the response to a request that a check refuses.
var apiTable = []apiEntry{
	{answer(0, 5, apiVersions), beforeLogin, ofNode, unrestricted, serial, nil},
	{defers(0, 1, saslHandshake), beforeLogin, ofNode, unrestricted, serial, nil},
	{defers(0, 2, saslAuthenticate), beforeLogin, ofNode, unrestricted, serial, nil},

	{answer(0, 13, metadata), afterLogin, forMetadata, denies, serial, typed(refuseMetadata)},
	{answer(0, 0, describeTopicPartitions), afterLogin, forMetadata, denies, serial,
		typed(refuseDescribeTopicPartitions)},
	{answer(0, 6, findCoordinator), afterLogin, forCoordinator, denies, serial, typed(refuseFindCoordinator)},

	{defers(0, 13, produce), afterLogin, toPartition, denies, pipelined, typed(refuseProduce)},
	{defers(4, 18, fetch), afterLogin, toPartition, denies, serial, typed(refuseFetch)},
	{answer(1, 11, listOffsets), afterLogin, fromPartition, denies, serial, refuseEach},
	{answer(2, 4, offsetForLeaderEpoch), afterLogin, fromPartition, denies, serial, refuseEach},
	{answer(0, 2, deleteRecords), afterLogin, fromPartition, denies, serial, typed(refuseDeleteRecords)},
	{answer(0, 0, describeProducers), afterLogin, fromPartition, denies, serial, refuseEach},
	{answer(0, 2, writeTxnMarkers), afterLogin, fromPartition, denies, serial, refuseEach},

	{answer(0, 5, initProducerID), afterLogin, initProducerIDRoute, denies, pipelined, typed(refuseInitProducerID)},
	{answer(0, 5, addPartitionsToTxn), afterLogin, toCoordinator, denies, pipelined, typed(refuseAddPartitions)},
	{answer(0, 4, addOffsetsToTxn), afterLogin, toCoordinator, denies, pipelined, refuseWhole},
	{answer(0, 5, endTxn), afterLogin, toCoordinator, denies, pipelined, refuseWhole},
	{answer(0, 0, describeTransactions), afterLogin, fromCoordinator, denies, serial, refuseEach},
	{answer(0, 2, listTransactions), afterLogin, fromEach, filters, serial, refuseWhole},

	{defers(0, 6, txnOffsetCommit), afterLogin, toCoordinator, denies, pipelined, typed(refuseTxnOffsetCommit)},
	{defers(2, 10, offsetCommit), afterLogin, toCoordinator, denies, pipelined, refuseEach},
	{answer(1, 10, offsetFetch), afterLogin, fromCoordinator, denies, serial, typed(refuseOffsetFetch)},
	{answer(0, 0, offsetDelete), afterLogin, fromCoordinator, denies, serial, refuseWhole},

	{defers(0, 9, joinGroup), afterLogin, toCoordinator, denies, serial, refuseWhole},
	{defers(0, 5, syncGroup), afterLogin, toCoordinator, denies, serial, refuseWhole},
	{defers(0, 4, heartbeat), afterLogin, toCoordinator, denies, serial, refuseWhole},
	{defers(0, 5, leaveGroup), afterLogin, toCoordinator, denies, serial, refuseWhole},
	{defers(0, 1, consumerGroupHeartbeat), afterLogin, toCoordinator, denies, serial, refuseWhole},
	{answer(0, 6, describeGroups), afterLogin, fromCoordinator, denies, serial, refuseEach},
	{answer(0, 1, consumerGroupDescribe), afterLogin, fromCoordinator, denies, serial, refuseEach},
	{answer(0, 3, deleteGroups), afterLogin, fromCoordinator, denies, serial, refuseEach},
	{answer(0, 5, listGroups), afterLogin, fromEach, filters, serial, refuseWhole},

	{defers(1, 1, shareGroupHeartbeat), afterLogin, toCoordinator, denies, serial, refuseWhole},
	{answer(1, 1, shareGroupDescribe), afterLogin, fromCoordinator, denies, serial, refuseEach},
	{defers(1, 2, shareFetch), afterLogin, toPartition, denies, serial, typed(refuseShareFetch)},
	{answer(1, 2, shareAcknowledge), afterLogin, toPartition, denies, serial, typed(refuseShareAcknowledge)},
	{answer(0, 1, describeShareGroupOffsets), afterLogin, fromCoordinator, denies, serial,
		typed(refuseDescribeShareGroupOffsets)},
	{answer(0, 0, alterShareGroupOffsets), afterLogin, fromCoordinator, denies, serial, refuseWhole},
	{answer(0, 0, deleteShareGroupOffsets), afterLogin, fromCoordinator, denies, serial, refuseWhole},

	{answer(0, 7, createTopics), afterLogin, toController, denies, serial, typed(refuseCreateTopics)},
	{answer(0, 6, deleteTopics), afterLogin, toController, denies, serial, typed(refuseDeleteTopics)},
	{answer(0, 3, createPartitions), afterLogin, toController, denies, serial, typed(refuseCreatePartitions)},
	{answer(0, 2, electLeaders), afterLogin, toController, denies, serial, refuseWholeAndEach},
	{answer(0, 1, alterReassignments), afterLogin, reassignmentRoute, denies, serial, refuseWholeAndEach},
	{answer(0, 0, listReassignments), afterLogin, toController, denies, serial, refuseWhole},

	{answer(0, 4, describeConfigs), afterLogin, describeConfigsRoute, denies, serial, refuseEach},
	{answer(0, 2, alterConfigs), afterLogin, toController, denies, serial, refuseEach},
	{answer(0, 1, incrementalAlterConfigs), afterLogin, toController, denies, serial, refuseEach},
	{answer(0, 1, listConfigResources), afterLogin, fromController, denies, serial, refuseWhole},

	{answer(0, 3, describeACLs), afterLogin, fromController, denies, serial, refuseWhole},
	{answer(0, 3, createACLs), afterLogin, toController, denies, serial, refuseEach},
	{answer(0, 3, deleteACLs), afterLogin, toController, denies, serial, refuseEach},
	{answer(0, 0, describeUsers), afterLogin, fromController, denies, serial, typed(refuseDescribeUsers)},
	{answer(0, 0, alterUsers), afterLogin, toController, denies, serial, typed(refuseAlterUsers)},
	{answer(0, 1, describeQuotas), afterLogin, ofUsers, denies, serial, nil},
	{answer(0, 1, alterQuotas), afterLogin, toController, denies, serial, typed(refuseAlterQuotas)},

	{answer(0, 2, describeCluster), afterLogin, ofUsers, unrestricted, serial, nil},
	{answer(0, 5, describeLogDirs), afterLogin, ofUsers, denies, serial, nil},
	{answer(1, 2, alterReplicaLogDirs), afterLogin, ofUsers, denies, serial, nil},
	{answer(0, 2, describeQuorum), afterLogin, ofNode, denies, serial, nil},
	{answer(0, 2, updateFeatures), afterLogin, ofUsers, denies, serial, nil},
	{answer(0, 1, addRaftVoter), afterLogin, ofCluster, denies, serial, nil},
	{answer(0, 0, removeRaftVoter), afterLogin, ofCluster, denies, serial, nil},
}

// handler is the function that applies the requests of an API, with the versions that ApiVersions lists.
type handler struct {
	key      int16
	min, max int16
	handle   func(*call, kmsg.Request) reply
}

// answer is a handler that returns the response itself.
func answer[Q kmsg.Request, R kmsg.Response](min, max int16, handle func(*call, Q) R) handler {
	var q Q
	return handler{q.Key(), min, max, func(c *call, req kmsg.Request) reply { return ready(handle(c, req.(Q))) }}
}

// defers is a handler that returns a reply, which may wait.
func defers[Q kmsg.Request](min, max int16, handle func(*call, Q) reply) handler {
	var q Q
	return handler{q.Key(), min, max, func(c *call, req kmsg.Request) reply { return handle(c, req.(Q)) }}
}

// authentication says when a client of a SASL listener may use an API.
type authentication uint8

const (
	afterLogin  authentication = iota + 1 // only while the client is authenticated
	beforeLogin                           // at any time
)

// authorization says what a user without any rights gets from a handler. TestAccess_EveryAPI checks it.
type authorization uint8

const (
	denies       authorization = iota + 1 // an authorization error, which the audit log records
	filters                               // a list without the resources that the user may not describe
	unrestricted                          // the same response as any other user
)

// order says when a request is applied, relative to the earlier requests of its connection.
type order uint8

const (
	// serial requests are applied when all earlier ones are answered and their effects are visible.
	serial order = iota + 1
	// pipelined requests decide on what was appended, not on what readers see. They are applied while earlier
	// pipelined requests wait for their flush, which they then share.
	pipelined
)

// pipelinedKeys is the column order of apiTable, indexed by key. A connection consults it several times for
// each request.
var pipelinedKeys = func() (keys [kmsg.MaxKey + 1]bool) {
	for _, e := range apiTable {
		keys[e.key] = e.order == pipelined
	}
	return keys
}()

// isPipelined reports whether a key, which may be unknown, is that of a pipelined API.
func isPipelined(key int16) bool {
	return key >= 0 && int(key) < len(pipelinedKeys) && pipelinedKeys[key]
}

// api is an API with the state that one broker keeps for it.
type api struct {
	apiEntry
	stats    requestStats
	expected expectation
	typical  typicalTime
	buffers  responseBuffers
	layouts  []func() *weight.Layout // by version
}

// newAPIs returns the APIs of a cluster node or of a single broker, by key.
func newAPIs(inCluster bool) map[int16]*api {
	all := map[int16]*api{}
	for _, e := range apiTable {
		if how, _ := e.leadership.(route); how.clusterOnly && !inCluster {
			continue
		}
		a := &api{apiEntry: e}
		for version := range e.max + 1 {
			a.layouts = append(a.layouts,
				sync.OnceValue(func() *weight.Layout { return weight.LayoutOf(e.key, version) }))
		}
		all[e.key] = a
	}
	return all
}

// serves reports whether an API, which may be nil, has a version.
func (a *api) serves(version int16) bool { return a != nil && version >= a.min && version <= a.max }
