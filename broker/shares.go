package broker

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/memory"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/broker/internal/sharesession"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/cluster/member"
	"github.com/oncelog/oncelog/internal/partition/quorum"
	"github.com/oncelog/oncelog/internal/share"
	"github.com/oncelog/oncelog/internal/store/topicconfig"
)

// queues is what a role keeps for the records of share groups. Package groups has their members.
type queues struct {
	// Set by begin.
	shares   *share.Coordinator
	sessions *sharesession.Cache
}

// begin connects the share groups of a role's store to the broker.
func (q *queues) begin(r *role, ofSessions *memory.Share) {
	q.shares = owner.Inside(r.store).Shares()
	q.sessions = sharesession.NewCache(r.ending, ofSessions, r.options.Shares.SessionsMax)
	q.shares.SetPolicy(share.Policy{Config: r.groupConfigs.ofShares, DeadLetters: r.prepareDeadLetters})
}

// sharesFull reports whether share groups and their records in flight take all the memory that they may.
func (r *role) sharesFull() bool {
	bytes := r.queues.shares.MemoryBytes()
	return bytes > int64(r.options.MemoryMax/2) && bytes > r.groupLimit().Bytes
}

// prepareDeadLetters checks that a topic may take the dead letters of a group, and creates it if the options say so.
// The checks keep a user who may configure a group from writing to any topic.
func (r *role) prepareDeadLetters(ctx context.Context, _, topic string) error {
	o := &r.options.Shares
	if !strings.HasPrefix(topic, *o.DeadLetterPrefix) {
		return fmt.Errorf("%w: the name %q does not begin with errors.deadletterqueue.topic.name.prefix, %q",
			share.ErrDeadLetterTopic, topic, *o.DeadLetterPrefix)
	}
	info, err := r.store.Topic(topic)
	if errors.Is(err, oncelog.ErrUnknownPartition) && o.CreateDeadLetterTopics {
		if err := r.createDeadLetterTopic(ctx, topic); err != nil && !errors.Is(err, oncelog.ErrTopicExists) {
			return err
		}
		info, err = r.store.Topic(topic)
	}
	switch {
	case errors.Is(err, oncelog.ErrUnknownPartition):
		return fmt.Errorf("%w: the topic %q does not exist; create it, or set "+
			"errors.deadletterqueue.auto.create.topics.enable", share.ErrDeadLetterTopic, topic)
	case err == nil && settingsOf(&info).Configs[topicconfig.DeadLettersKey] != "true":
		return fmt.Errorf("%w: set %s=true for the topic %q", share.ErrDeadLetterTopic, topicconfig.DeadLettersKey, topic)
	}
	return err
}

func (r *role) createDeadLetterTopic(ctx context.Context, topic string) error {
	config := topicconfig.Config{Partitions: r.options.Partitions}
	s := topicconfig.Settings{Configs: map[string]string{
		topicconfig.DeadLettersKey: "true", "message.timestamp.type": "CreateTime",
	}}
	if err := s.Apply(&config, r.defaults()); err != nil {
		return fmt.Errorf("%w: %w", share.ErrDeadLetterTopic, err)
	}
	create := func() error { return r.store.CreateTopic(ctx, topic, oncelog.TopicConfig(config)) }
	if err := r.addingPartitions(ctx, config.Partitions, create); err != nil {
		r.limitRefusals.Add(err)
		return err
	}
	r.groups.TopicsChanged()
	r.logger.Info("created a dead-letter topic", "topic", topic, "partitions", config.Partitions)
	return nil
}

// The next functions have the rules that the requests of a share group's members have in common.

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
