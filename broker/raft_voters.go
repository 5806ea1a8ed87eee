package broker

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/clientlog"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/internal/cluster/member"
	"github.com/oncelog/oncelog/internal/cluster/node"
)

// changeMax is how long a change of the members, the lead or the level may take.
const changeMax = 30 * time.Second

// addRaftVoter answers AddRaftVoter, which adds a node or changes its address. The node votes when
// it has caught up, so unlike with Kafka it is started afterwards. With member.RoleTag, it adds a standby or changes a role.
func addRaftVoter(c *call, req *kmsg.AddRaftVoterRequest) *kmsg.AddRaftVoterResponse {
	err := c.changeCluster(req.ClusterID, func(ctx context.Context) error {
		tag, hasRole := findTag(&req.UnknownTags, member.RoleTag)
		role := string(tag)
		standby := role == member.RoleStandby
		switch {
		case hasRole && !standby && role != member.RoleVoter:
			return refusal.New(errorcode.InvalidRequest, "the role of a node is voter or standby")
		case hasRole && len(req.Listeners) == 0:
			return c.audit.logChange(c.cluster.node.SetStandby(ctx, req.VoterID, standby), roleChanged, "node", req.VoterID, "role", role)
		case len(req.Listeners) != 1:
			return refusal.New(errorcode.InvalidRequest, "a node has one listener for the other nodes")
		}
		address := net.JoinHostPort(req.Listeners[0].Host, strconv.Itoa(int(req.Listeners[0].Port)))
		change := nodeAdded
		if standby {
			change = standbyAdded
		}
		return c.audit.logChange(c.cluster.member.Add(ctx, req.VoterID, address, standby), change, "node", req.VoterID,
			"address",
			clientlog.Shorten(address))
	})
	return &kmsg.AddRaftVoterResponse{ErrorCode: refusal.CodeOf(err), ErrorMessage: message(err)}
}

// removeRaftVoter answers RemoveRaftVoter. Without a directory id it removes the node with any.
func removeRaftVoter(c *call, req *kmsg.RemoveRaftVoterRequest) *kmsg.RemoveRaftVoterResponse {
	err := c.changeCluster(req.ClusterID, func(ctx context.Context) error {
		for _, m := range c.cluster.look().all() {
			if m.Node == req.VoterID && req.VoterDirectoryID != [16]byte{} && req.VoterDirectoryID != directoryID(&m) {
				return refusal.New(errorcode.VoterNotFound, fmt.Sprintf("node %d has another directory id", req.VoterID))
			}
		}
		return c.audit.logChange(c.cluster.node.Remove(ctx, req.VoterID), nodeRemoved, "node", req.VoterID)
	})
	return &kmsg.RemoveRaftVoterResponse{ErrorCode: refusal.CodeOf(err), ErrorMessage: message(err)}
}

// directoryID returns Kafka's name for one life of a node's directory.
func directoryID(m *node.MemberStatus) (id [16]byte) {
	binary.BigEndian.PutUint64(id[:], m.Replica)
	return id
}

// moveLead gives the lead to the one node of an assignment.
func (c *call) moveLead(partition int32, replicas []int32) error {
	if partition != 0 || len(replicas) != 1 {
		return refusal.New(errorcode.InvalidReplicaAssignment,
			"to move the lead, assign partition 0 of this topic to one node")
	}
	return c.changeCluster(nil, func(ctx context.Context) error {
		return c.audit.logChange(c.cluster.node.Transfer(ctx, replicas[0]), leadMoved, "node", replicas[0])
	})
}

// raiseLevel raises the feature level of the cluster, to the highest that all members support.
func (c *call) raiseLevel(level int16, validateOnly bool) error {
	v := c.cluster.look()
	oldest := slices.MinFunc(v.all(), func(a, b node.MemberStatus) int { return a.LevelMax - b.LevelMax })
	switch {
	case int(level) == v.Level:
		return nil
	case int(level) < v.Level:
		return refusal.New(errorcode.InvalidUpdateVersion, fmt.Sprintf("the level is %d, and cannot go back", v.Level))
	case int(level) != oldest.LevelMax:
		return refusal.New(errorcode.InvalidUpdateVersion,
			fmt.Sprintf("the level can rise to the highest that all nodes support, and node %d supports %d",
				oldest.Node, oldest.LevelMax))
	case validateOnly:
		return nil
	}
	return c.changeCluster(nil, func(ctx context.Context) error {
		_, err := c.cluster.node.Upgrade(ctx)
		return c.audit.logChange(err, levelRaised, "feature_level", level)
	})
}

// changeCluster makes a change if the user may, and returns its error with Kafka's code.
func (c *call) changeCluster(clusterID *string, change func(context.Context) error) error {
	if err := c.access.mayCluster(kmsg.ACLOperationAlter); err != nil {
		return err
	}
	if clusterID != nil && *clusterID != c.clusterID {
		return refusal.New(errorcode.InconsistentClusterID, "the request is for another cluster")
	}
	ctx, cancel := context.WithTimeout(c.ctx, changeMax)
	defer cancel()
	defer context.AfterFunc(c.stopping, cancel)()
	err := change(ctx)
	for _, row := range changeCodes {
		if errors.Is(err, row.err) {
			return refusal.New(row.code, err.Error())
		}
	}
	return err
}

var changeCodes = []struct {
	err  error
	code int16
}{
	{node.ErrUnknownNode, errorcode.VoterNotFound},
	{node.ErrDuplicateNode, errorcode.DuplicateVoter},
	{node.ErrRefused, errorcode.InvalidRequest},
	{node.ErrNoLeader, errorcode.NotLeaderOrFollower},
	{node.ErrUnreachable, errorcode.RequestTimedOut},
	{node.ErrClosed, errorcode.RequestTimedOut},
}
