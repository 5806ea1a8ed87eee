package broker

import (
	"context"
	"errors"
	"fmt"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/topicconfig"
	"github.com/oncelog/oncelog/log"
)

// createTopic makes a topic with these settings.
func (r *role) createTopic(ctx context.Context, name string, partitions int, s *topicconfig.Settings) error {
	c := topicconfig.Config{Partitions: partitions}
	if err := s.Apply(&c, r.defaults()); err != nil {
		return err
	}
	defer r.groups.topics.expire()
	return r.store.CreateTopic(ctx, name, oncelog.TopicConfig(c))
}

// topicFor describes a topic that a client names. If it does not exist and create is set, it is
// made.
func (r *role) topicFor(ctx context.Context, name string, create bool) (oncelog.TopicInfo, error) {
	info, err := r.store.Topic(name)
	if err == nil {
		return info, nil
	}
	if err := oncelog.CheckTopicName(name); err != nil {
		return info, err
	}
	if !create {
		return info, err
	}
	if (oncelog.TopicPartition{Topic: name}).Internal() {
		err = r.store.CreateStateTopic(ctx, name)
	} else {
		err = r.createTopic(ctx, name, r.options.Partitions, &topicconfig.Settings{})
	}
	if _, elsewhere := errors.AsType[*oncelog.StateError](err); elsewhere {
		return info, fmt.Errorf("%w: %s", oncelog.ErrUnknownPartition, err.Error())
	}
	if err != nil && !errors.Is(err, oncelog.ErrTopicExists) { // another client may have made it
		return info, err
	}
	return r.store.Topic(name)
}

// errUnknownTopicID is returned for an id that no topic has.
var errUnknownTopicID = errors.New("broker: there is no topic with this id")

// topicName returns the name of a topic that a request names, or in newer versions gives by
// its id.
func (r *role) topicName(name string, id oncelog.TopicID, byID bool) (string, error) {
	if !byID {
		return name, nil
	}
	name, err := r.store.TopicName(id)
	if err != nil {
		return "", fmt.Errorf("%w: %w", errUnknownTopicID, err)
	}
	return name, nil
}

// offsetsOf returns where a partition starts and ends.
func offsetsOf(store *oncelog.Store, tp oncelog.TopicPartition) (log.Frontiers, error) {
	p, err := store.Find(tp)
	if err != nil {
		return log.Frontiers{}, err
	}
	return p.Offsets()
}

// leaderEpoch returns the current leader epoch of a partition.
func (r *role) leaderEpoch(p *oncelog.Partition) (int32, error) {
	if r.cluster != nil {
		return r.epoch(), nil
	}
	epochs, err := p.Epochs()
	if len(epochs) == 0 {
		return 0, err
	}
	return max(epochs[len(epochs)-1].Epoch, 0), nil
}

// epoch returns the leader epoch of all partitions of a cluster, which is the term.
func (r *role) epoch() int32 {
	if r.leads {
		return r.term
	}
	return r.cluster.look().Term
}
