package broker

import (
	"errors"
	"fmt"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/broker/internal/sharesession"
	"github.com/oncelog/oncelog/internal/cluster/member"
	"github.com/oncelog/oncelog/internal/partition/quorum"
	"github.com/oncelog/oncelog/internal/share"
)

// This file has the rules that the requests of a share group's members have in common.

// shareMemberIDMax is the length of a UUID in its longest form, which Kafka takes as the limit of a member id.
const shareMemberIDMax = 36

// mayShare returns an error unless a request names a group that the user may read, and has a valid member id.
func (a *access) mayShare(group, member *string) error {
	if group == nil {
		return refusal.New(errorcode.InvalidRequest, "the request has no group id")
	}
	if err := a.mayGroup(kmsg.ACLOperationRead, *group); err != nil {
		return err
	}
	if id := textOf(member); id == "" || utf8.RuneCountInString(id) > shareMemberIDMax {
		return refusal.New(errorcode.InvalidRequest, "the member id must have 1 to 36 characters")
	}
	return nil
}

// sessionKey returns the key of the share session of a request that has passed mayShare.
func (c *clientInfo) sessionKey(group, member *string) sharesession.Key {
	return sharesession.Key{Group: *group, Member: *member, Broker: int32(c.listener.node)}
}

// checkShares returns an error if the cluster may still have nodes that do not know the state of share groups.
func (t *topology) checkShares() error {
	if t.cluster == nil || t.cluster.look().Level >= quorum.LevelQueues {
		return nil
	}
	return refusal.New(errorcode.UnsupportedVersion, fmt.Sprintf(
		"share groups need level %d of the feature %s: upgrade all nodes, and run 'oncelog cluster upgrade'",
		quorum.LevelQueues, member.Feature))
}

// shareCode returns the code for an error of a partition in ShareFetch or ShareAcknowledge.
func (r *role) shareCode(err error) int16 {
	switch code := r.readCode(err); {
	case errors.Is(err, share.ErrRecordState):
		return errorcode.InvalidRecordState
	case errors.Is(err, share.ErrInvalidAck):
		return errorcode.InvalidRequest
	case errors.Is(err, share.ErrStale), code == errorcode.CoordinatorNotAvailable:
		return errorcode.NotLeaderOrFollower // the client looks the partition up, and tries again
	default:
		return code
	}
}
