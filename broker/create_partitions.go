package broker

import (
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/internal/store/topicconfig"
)

// createPartitions answers CreatePartitions, which makes topics larger.
func createPartitions(c *call, req *kmsg.CreatePartitionsRequest) *kmsg.CreatePartitionsResponse {
	named := map[string]int{}
	for _, t := range req.Topics {
		named[t.Topic]++
	}
	resp, left := kmsg.NewPtrCreatePartitionsResponse(), newPartitionsMax
	for _, t := range req.Topics {
		if named[t.Topic] == 0 {
			continue // answered already
		}
		added, err := 0, error(errTopicTwice)
		if named[t.Topic] == 1 {
			added, err = c.checkGrowth(&t, left)
		}
		if left -= added; err == nil && !req.ValidateOnly {
			err = c.grow(&t, added)
		} else if err == nil {
			err = c.checkPartitions(added)
		}
		named[t.Topic] = 0
		a := kmsg.NewCreatePartitionsResponseTopic()
		a.Topic, a.ErrorCode, a.ErrorMessage = t.Topic, refusal.CodeOf(err), message(err)
		resp.Topics = append(resp.Topics, a)
	}
	return resp
}

// checkGrowth returns how many partitions a topic gets, which may not be more than most. It completes
// an assignment that has all brokers and still fewer replicas than the topic.
func (c *call) checkGrowth(t *kmsg.CreatePartitionsRequestTopic, most int) (added int, err error) {
	if err := c.access.mayTopic(kmsg.ACLOperationAlter, t.Topic); err != nil {
		return 0, err
	}
	info, err := c.store.Topic(t.Topic)
	if err != nil {
		return 0, err
	}
	added = int(t.Count) - max(info.Total, len(info.Partitions))
	switch {
	case added <= 0:
		return 0, refusal.New(errorcode.InvalidPartitions,
			fmt.Sprintf("the new partition count must be above the current one, which is %d, but it is %d", info.Total, t.Count))
	case c.options.isTimerInput(t.Topic):
		return 0, refusal.New(errorcode.InvalidPartitions, oneInputPartition)
	case t.Assignment != nil && len(t.Assignment) != added:
		return 0, errAssignment
	case added > most:
		return 0, errTooManyPartitions
	}
	placed := c.placementOf(&info.Config)
	factor := len(placed.replicas(0))
	for i := range t.Assignment {
		a := &t.Assignment[i]
		// A client cannot name more different brokers than there are. The placement repeats them.
		if len(a.Replicas) != factor && len(a.Replicas) != min(factor, len(placed.brokers)) ||
			!placed.areBrokers(a.Replicas) {
			return 0, errAssignment
		}
		if len(a.Replicas) < factor {
			a.Replicas = placed.complete(0, a.Replicas, factor)
		}
	}
	return added, nil
}

func (c *call) grow(t *kmsg.CreatePartitionsRequestTopic, added int) error {
	err := c.metering.mutate(added, c.version >= createPartitionsStrict, func() error {
		defer c.groups.TopicsChanged()
		err := c.addingPartitions(c.ctx, added, func() error { return c.store.AddPartitions(c.ctx, t.Topic, int(t.Count)) })
		return c.audit.logChange(c.noteLimit(err, "topic", t.Topic), partitionsAdded, "topic", t.Topic, "partitions", t.Count)
	})
	if errors.Is(err, oncelog.ErrInvalidConfig) { // there are more than are possible, or another client was faster
		return refusal.New(errorcode.InvalidPartitions, err.Error())
	}
	if err != nil || len(t.Assignment) == 0 {
		return err
	}
	var assigned [][]int32
	for _, a := range t.Assignment {
		assigned = append(assigned, a.Replicas)
	}
	return c.changeSettings(c.ctx, t.Topic, func(s *topicconfig.Settings) error {
		s.Placement = c.placement(s.Placement).with(t.Count-int32(len(assigned)), assigned...)
		return nil
	})
}

func refuseCreatePartitions(c *call, req *kmsg.CreatePartitionsRequest, reason *refusal.Error) reply {
	req.Topics = withoutRepeats(req.Topics, func(t kmsg.CreatePartitionsRequestTopic) string { return t.Topic })
	return refuseEach(c, req, reason)
}
