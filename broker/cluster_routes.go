package broker

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/errorcode"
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
