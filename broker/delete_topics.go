package broker

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/refusal"
)

// deletion is a topic that a request names, by name or by id.
type deletion struct {
	named bool
	name  string
	id    oncelog.TopicID
}

func deletionsOf(req *kmsg.DeleteTopicsRequest) (list []deletion) {
	for _, t := range req.Topics {
		list = append(list, deletion{t.Topic != nil, textOf(t.Topic), t.TopicID})
	}
	for _, name := range req.TopicNames { // below version 6
		list = append(list, deletion{named: true, name: name})
	}
	return list
}

// valid reports whether the entry has either a name or an id.
func (d deletion) valid() bool { return d.named == (d.id == oncelog.TopicID{}) }

// answer returns an answer that names the topic as the request does.
func (d deletion) answer() kmsg.DeleteTopicsResponseTopic {
	a := kmsg.NewDeleteTopicsResponseTopic()
	if a.TopicID = d.id; d.named {
		a.Topic = &d.name
	}
	return a
}

// deleteTopics answers DeleteTopics. What groups committed for a topic goes with it.
func deleteTopics(c *call, req *kmsg.DeleteTopicsRequest) *kmsg.DeleteTopicsResponse {
	list := deletionsOf(req)
	asked := map[deletion]int{}
	for _, d := range list {
		asked[d]++
	}
	resp, answered := kmsg.NewPtrDeleteTopicsResponse(), map[deletion]bool{}
	for _, d := range list {
		if answered[d] {
			continue
		}
		answered[d] = d.valid() // As in Kafka, each invalid entry gets its own answer.
		a := d.answer()
		var err error
		switch {
		case c.options.KeepTopics && req.Version < 3: // these do not have the other code
			err = refusal.New(errorcode.InvalidRequest, errKeepTopics.Text)
		case c.options.KeepTopics:
			err = errKeepTopics
		case !d.valid():
			err = refusal.New(errorcode.InvalidRequest, "a topic needs either its name or its id")
		case asked[d] > 1:
			err = errTopicTwice
		default:
			err = c.deleteOne(d, asked, &a)
		}
		if errors.Is(err, errAnsweredByName) {
			continue
		}
		a.ErrorCode, a.ErrorMessage = refusal.CodeOf(err), message(err)
		resp.Topics = append(resp.Topics, a)
	}
	return resp
}

var errKeepTopics = refusal.New(errorcode.TopicDeletionDisabled,
	"topics cannot be deleted: the broker has delete.topic.enable=false")

// errAnsweredByName is the result of an id that gets no answer of its own. As in Kafka, a topic that the user may
// describe and delete gets one answer if it is asked for by name and by id, and that answer refuses both.
var errAnsweredByName = errors.New("the request has the name of the topic too")

// deleteOne deletes a topic. It adds its name and id to the answer, if the user may know them.
func (c *call) deleteOne(d deletion, asked map[deletion]int, a *kmsg.DeleteTopicsResponseTopic) error {
	name, err := c.topicName(d.name, d.id, !d.named)
	if err != nil {
		return err
	}
	var hidden, denied error
	if !c.access.canCluster(kmsg.ACLOperationDelete) {
		hidden = c.access.authorize(kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeTopic, name)
		denied = c.access.mayTopic(kmsg.ACLOperationDelete, name)
	}
	if hidden != nil && denied != nil {
		return denied
	}
	if hidden != nil && d.named {
		return c.access.mayTopic(kmsg.ACLOperationDescribe, name)
	}
	a.Topic = &name
	info, err := c.store.Topic(name)
	if err != nil {
		return err
	}
	if denied != nil {
		return denied
	}
	a.TopicID = info.ID
	if byID := (deletion{id: info.ID}); d.named && byID.valid() && asked[byID] > 0 {
		return errTopicTwice
	}
	if !d.named && hidden == nil && asked[deletion{named: true, name: name}] == 1 {
		return errAnsweredByName
	}
	return c.metering.mutate(len(info.Partitions), c.version >= deleteTopicsStrict, func() error {
		defer c.groups.TopicsChanged()
		return c.audit.logChange(c.store.DeleteTopic(c.ctx, name), topicDeleted, "topic", name)
	})
}

func refuseDeleteTopics(_ *call, req *kmsg.DeleteTopicsRequest, reason *refusal.Error) reply {
	resp := kmsg.NewPtrDeleteTopicsResponse()
	for _, d := range withoutRepeats(deletionsOf(req), func(d deletion) deletion { return d }) {
		a := d.answer()
		a.ErrorCode, a.ErrorMessage = reason.Code, message(reason)
		resp.Topics = append(resp.Topics, a)
	}
	return ready(resp)
}
