package broker

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/internal/cluster/member"
	"github.com/oncelog/oncelog/internal/store/topicconfig"
)

// newPartitionsMax is how many partitions one request may create, as in Kafka.
const newPartitionsMax = 10_000

var (
	errTopicTwice        = refusal.New(errorcode.InvalidRequest, "the request has the topic twice")
	errTooManyPartitions = refusal.New(errorcode.PolicyViolation,
		fmt.Sprintf("one request may create at most %d partitions; use several", newPartitionsMax))
)

// createTopics answers CreateTopics.
func createTopics(c *call, req *kmsg.CreateTopicsRequest) *kmsg.CreateTopicsResponse {
	named := map[string]int{}
	for _, t := range req.Topics {
		named[t.Topic]++
	}
	var partitions int64
	for _, t := range req.Topics {
		if named[t.Topic] == 1 && (c.access.canCluster(kmsg.ACLOperationCreate) ||
			c.access.can(kmsg.ACLOperationCreate, kmsg.ACLResourceTypeTopic, t.Topic)) {
			partitions += int64(max(c.partitionsOf(&t), 0))
		}
	}
	resp, creation := kmsg.NewPtrCreateTopicsResponse(), creation{call: c, validateOnly: req.ValidateOnly}
	for _, t := range req.Topics {
		if named[t.Topic] == 0 {
			continue // answered already
		}
		a := kmsg.NewCreateTopicsResponseTopic()
		a.Topic, a.Configs = t.Topic, nil
		var err error
		switch {
		case partitions > newPartitionsMax:
			err = errTooManyPartitions
		case named[t.Topic] > 1:
			err = errTopicTwice
		default:
			err = creation.create(&t, &a)
		}
		named[t.Topic] = 0
		a.ErrorCode, a.ErrorMessage = refusal.CodeOf(err), message(err)
		resp.Topics = append(resp.Topics, a)
		if !c.memory.affords(&resp.Topics[len(resp.Topics)-1]) {
			break
		}
	}
	return resp
}

// partitionsOf returns how many partitions a client asks for.
func (c *call) partitionsOf(t *kmsg.CreateTopicsRequestTopic) int {
	switch {
	case len(t.ReplicaAssignment) > 0:
		return len(t.ReplicaAssignment)
	case t.NumPartitions == -1 && c.options.isTimerInput(t.Topic):
		return 1
	case t.NumPartitions == -1:
		return c.options.Partitions
	}
	return int(t.NumPartitions)
}

// creation is the work on one CreateTopics.
type creation struct {
	*call
	validateOnly bool
	existing     map[string]string // topics by their names in metrics; made when it is needed
}

// create creates one topic, or only checks whether that is possible, and describes it.
func (c *creation) create(t *kmsg.CreateTopicsRequestTopic, a *kmsg.CreateTopicsResponseTopic) error {
	if err := c.checkNew(t.Topic); err != nil {
		return err
	}
	s, err := c.requested(t)
	if err != nil {
		return err
	}
	partitions := c.partitionsOf(t)
	if !c.validateOnly {
		err := c.metering.mutate(partitions, c.version >= createTopicsStrict, func() error {
			return c.createTopic(t.Topic, partitions, &s)
		})
		if errors.Is(err, oncelog.ErrTopicExists) {
			return errExists(t.Topic, err)
		} else if err != nil {
			return err
		}
	} else if err := c.checkPartitions(partitions); err != nil {
		return err
	}
	if info, err := c.store.Topic(t.Topic); err == nil {
		a.TopicID = info.ID
	}
	if err := c.access.authorize(kmsg.ACLOperationDescribeConfigs, kmsg.ACLResourceTypeTopic, t.Topic); err != nil {
		a.ConfigErrorCode = refusal.CodeOf(err)
		return nil
	}
	a.NumPartitions, a.ReplicationFactor = int32(partitions), int16(c.placement(s.Placement).factor())
	for _, v := range topicConfigs(&s, c.defaults()) {
		a.Configs = append(a.Configs, kmsg.CreateTopicsResponseTopicConfig{Name: v.name, Value: &v.values[0].Text, Source: int8(v.values[0].Source)})
	}
	return nil
}

// errExists returns the error for a topic that exists. Scripts look for Kafka's words in its text.
func errExists(name string, cause error) error {
	text := fmt.Sprintf("Topic '%s' already exists.", name)
	if cause != nil {
		text += " (" + cause.Error() + ")"
	}
	return refusal.New(errorcode.TopicAlreadyExists, text)
}

// checkNew returns an error if the user cannot create a topic of that name.
func (c *creation) checkNew(name string) error {
	if name == member.MetadataTopic {
		return refusal.New(errorcode.InvalidRequest, "the name of this topic is reserved for Kafka's metadata")
	}
	if err := c.access.mayCreate(name); err != nil {
		return err
	}
	// The store decides what state topics are like. They exist as soon as a client names them.
	_, err := c.topicFor(name, oncelog.TopicPartition{Topic: name}.Internal())
	switch {
	case err == nil:
		return errExists(name, nil)
	case !errors.Is(err, oncelog.ErrUnknownPartition) || oncelog.TopicPartition{Topic: name}.Internal():
		return err
	case !c.validateOnly: // the store checks the rest
		return nil
	}
	if c.existing == nil {
		c.existing = map[string]string{}
		for _, t := range c.store.Topics() {
			c.existing[strings.ReplaceAll(t.Name, ".", "_")] = t.Name
		}
	}
	if other, found := c.existing[strings.ReplaceAll(name, ".", "_")]; found {
		return fmt.Errorf("%w: it collides with topic %q, as '.' and '_' are one in Kafka's metrics", oncelog.ErrInvalidTopicName, other)
	}
	return nil
}

// requested returns the settings of a new topic.
func (c *call) requested(t *kmsg.CreateTopicsRequestTopic) (s topicconfig.Settings, err error) {
	texts := map[string]string{}
	for _, x := range t.Configs {
		if x.Value == nil {
			return s, refusal.New(errorcode.InvalidConfig, fmt.Sprintf("configuration %.100q has no value", x.Name))
		}
		texts[x.Name] = *x.Value
	}
	err = cmp.Or(c.replaceConfigs(&s, texts, c.options.timerConfigs(t.Topic)), c.topology.checkInSync(texts[minInSync]),
		c.checkSettings(t.Topic, oncelog.TopicConfig{}, &s))
	if err != nil {
		return s, err
	}
	if s.Factor = int(t.ReplicationFactor); s.Factor == -1 {
		s.Factor = c.topology.defaultFactor()
	}
	if len(t.ReplicaAssignment) > 0 {
		if t.NumPartitions != -1 || t.ReplicationFactor != -1 {
			return s, refusal.New(errorcode.InvalidRequest,
				"the number of partitions or replicas is given beside an assignment of replicas")
		}
		assigned, err := c.assigned(t.ReplicaAssignment)
		if err != nil {
			return s, err
		}
		s.Placement = c.placement(topicconfig.Placement{Factor: len(assigned[0])}).with(0, assigned...)
	}
	brokers := len(c.topology.brokerIDs())
	switch n := c.partitionsOf(t); {
	case s.Factor < 1:
		return s, refusal.New(errorcode.InvalidReplicationFactor,
			fmt.Sprintf("replication factor %d is not possible: a topic has one replica at least", s.Factor))
	case n < 1:
		return s, refusal.New(errorcode.InvalidPartitions,
			fmt.Sprintf("%d partitions are not possible: a topic has one at least", n))
	case n > 1 && c.options.isTimerInput(t.Topic):
		return s, refusal.New(errorcode.PolicyViolation, oneInputPartition)
	case s.Factor > brokers && !c.options.AnyReplication:
		return s, refusal.New(errorcode.InvalidReplicationFactor,
			fmt.Sprintf("replication factor %d is not possible: the number of brokers is %d; "+
				"lower the factor, or start oncelog with --any-replication, which accepts it and adds no copy", s.Factor, brokers))
	}
	return s, nil
}

// errAssignment is returned for replicas that clients cannot assign.
var errAssignment = refusal.New(errorcode.InvalidReplicaAssignment,
	"the assignment needs the partitions from 0 on, each once, each with as many different brokers of the cluster")

// assigned returns the replicas of each partition, in the client's order.
func (c *call) assigned(list []kmsg.CreateTopicsRequestTopicReplicaAssignment) ([][]int32, error) {
	all := make([][]int32, len(list))
	for _, a := range list {
		if a.Partition < 0 || int(a.Partition) >= len(all) || all[a.Partition] != nil ||
			!c.topology.areBrokers(a.Replicas) || len(a.Replicas) != len(list[0].Replicas) {
			return nil, errAssignment
		}
		all[a.Partition] = a.Replicas
	}
	return all, nil
}

func refuseCreateTopics(c *call, req *kmsg.CreateTopicsRequest, reason *refusal.Error) reply {
	req.Topics = withoutRepeats(req.Topics, func(t kmsg.CreateTopicsRequestTopic) string { return t.Topic })
	return refuseEach(c, req, reason)
}
