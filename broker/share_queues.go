package broker

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/internal/memory"
	"github.com/oncelog/oncelog/broker/internal/sharesession"
	"github.com/oncelog/oncelog/internal/share"
	"github.com/oncelog/oncelog/internal/store/topicconfig"
)

// queues is what a role keeps for the records of share groups. Package groups has their members.
type queues struct {
	// Set by begin.
	shares   *share.Coordinator
	sessions *sharesession.Cache
	memory   *memory.Share // of groups; it is charged for the records in flight

	mu      sync.Mutex   // leaf; held over a change of charged
	charged atomic.Int64 // bytes
	closed  bool         // guarded by mu
}

// begin connects the share groups of a role's store to the broker.
func (q *queues) begin(r *role, ofGroups, ofSessions *memory.Share) {
	q.shares, q.memory = share.Of(r.store), ofGroups
	if l := r.options.Limits; l.StateBytes > 0 && l.GroupBytes == 0 { // The budget counts them, so members need not.
		q.memory = memory.NewAccount(l.StateBytes).Share(l.StateBytes / 8 * 7)
	}
	q.sessions = sharesession.NewCache(r.ending, ofSessions, r.options.Shares.SessionsMax)
	q.shares.SetPolicy(share.Policy{Config: r.groupConfigs.ofShares, DeadLetters: r.prepareDeadLetters})
}

// charge brings the broker's account up to date with the memory that the store has for share groups. It reports
// whether groups have all the memory that they may.
func (q *queues) charge() (full bool) {
	if q.shares.MemoryBytes() != q.charged.Load() {
		q.mu.Lock()
		if !q.closed {
			q.chargeLocked(q.shares.MemoryBytes())
		}
		q.mu.Unlock()
	}
	return q.memory.Used() > q.memory.Max()
}

func (q *queues) chargeLocked(bytes int64) {
	if more := int(bytes - q.charged.Swap(bytes)); more > 0 {
		q.memory.Force(more)
	} else if more < 0 {
		q.memory.Release(-more)
	}
}

// close ends the share sessions, and frees the memory of the account.
func (q *queues) close() {
	q.sessions.Close()
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
	q.chargeLocked(0)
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
