package groups

import (
	"cmp"
	"context"
	"errors"
	"net"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/membership"
	"github.com/oncelog/oncelog/broker/internal/refusal"
)

// Commit is a request to commit offsets of a group.
type Commit struct {
	Group      string
	MemberID   string // "": not a member
	InstanceID string // "": not a static member
	Generation int32  // or the epoch of a member; below 0: not a member
	// Transactional commits need no generation from a client that has none.
	Transactional bool
	Version       int16    // of the request
	Client        net.Addr // for the log

	Offsets []oncelog.OffsetCommit
	// Errs has the outcome of each offset. The caller sets the errors of those that it refuses itself.
	Errs []error

	at oncelog.Position // of the published offsets
}

// Publish appends the offsets that have no error yet by calling write, if the client may commit now. The group is
// locked during write, so write must not wait for the disk.
func (c *Coordinator) Publish(ctx context.Context, by *Commit,
	write func([]oncelog.OffsetCommit) (oncelog.Position, []error)) {
	defer c.noteOverLimit(by)
	var some []oncelog.OffsetCommit
	room := c.roomFor(ctx, by.Group)
	for i, o := range by.Offsets {
		err := by.Errs[i]
		if err == nil {
			err = c.checkExists(o.Partition)
		}
		if err == nil {
			err = c.checkRoom(ctx, room, by, &o)
		}
		if by.Errs[i] = err; err == nil {
			some = append(some, o)
		}
	}
	if len(some) == 0 {
		return
	}
	err := c.asMember(ctx, by, some, func() {
		at, errs := write(some)
		by.at = at
		for i := range by.Errs {
			if by.Errs[i] == nil && len(errs) > 0 {
				by.Errs[i], errs = errs[0], errs[1:]
			}
		}
	})
	if err != nil {
		by.refuse(err)
	}
	if i := slices.IndexFunc(by.Errs, func(err error) bool { return Code(err) == errorcode.Unknown }); i >= 0 {
		c.logRefusal(by.Client, by.Group, by.Errs[i])
	}
}

// AwaitCommit waits until the published offsets are durable, and returns the outcome of each offset.
func (c *Coordinator) AwaitCommit(ctx context.Context, by *Commit) []error {
	if errs := c.store.Await(ctx, []oncelog.Position{by.at}, oncelog.DurabilityDefault); errs != nil {
		by.refuse(refusal.New(int16(MemberCode(errs[0])), errs[0].Error()))
	}
	return by.Errs
}

// refuse sets the error of every offset that has none.
func (by *Commit) refuse(err error) {
	for i := range by.Errs {
		if by.Errs[i] == nil {
			by.Errs[i] = err
		}
	}
}

// The first versions of OffsetCommit and TxnOffsetCommit whose clients know the error codes for epochs.
const (
	commitEpochs    = 9
	txnCommitEpochs = 6
)

func (by *Commit) knowsEpochs() bool {
	if by.Transactional {
		return by.Version >= txnCommitEpochs
	}
	return by.Version >= commitEpochs
}

// asMember calls publish with the group locked, if the client may commit these offsets now.
func (c *Coordinator) asMember(ctx context.Context, by *Commit, offsets []oncelog.OffsetCommit, publish func()) error {
	g, err := c.lock(ctx, by.Group)
	if err != nil {
		return err
	}
	defer c.unlock(g)
	if c.hasPipeline(by.Group) {
		c.logRefusal(by.Client, by.Group, errPipelineCommit)
		return errPipelineCommit
	}
	e := &membership.Commit{
		MemberID: by.MemberID, InstanceID: by.InstanceID, Generation: by.Generation,
		Transactional: by.Transactional, KnowsEpochs: by.knowsEpochs(),
	}
	for i, topics := 0, c.topics.now().topics; i < len(offsets); i++ {
		if t := topics.Named(offsets[i].Partition.Topic); t != nil {
			e.Partitions = append(e.Partitions, membership.Partition{Topic: t.ID, Index: offsets[i].Partition.Index})
		}
	}
	w := &Answer{ready: make(chan struct{})}
	e.To = w
	_ = c.run(g, e) // it answers at once, and writes nothing
	if code := w.body.(membership.Coded).Code; code != membership.OK {
		if !g.machine.Known() {
			switch _, err := c.store.Groups().Describe(ctx, by.Group); {
			case err == nil: // it has offsets, so clients see a group without members
				code = membership.UnknownMemberID
			case !errors.Is(err, oncelog.ErrUnknownGroup):
				return err
			}
		}
		return refusal.New(int16(code), "the client is no member of the group in this generation")
	}
	publish()
	return nil
}

// CheckRead returns an error if a member may not read the offsets of a group with its epoch.
func (c *Coordinator) CheckRead(ctx context.Context, name string, member *string, epoch int32) error {
	if member == nil || (*member == "" && epoch < 0) {
		return nil
	}
	g, err := c.lock(ctx, name)
	if err != nil {
		return err
	}
	defer c.unlock(g)
	if code := g.machine.CheckEpoch(*member, epoch); code != membership.OK {
		return refusal.New(int16(code), "the client is no member of the group in this epoch")
	}
	return nil
}

// errSubscribed refuses the deletion of an offset.
var errSubscribed = refusal.New(errorcode.GroupSubscribedToTopic, "members of the group read the topic")

// DeleteOffsets deletes offsets of topics that authorize accepts and that no member reads. It returns the answers,
// and the partitions whose offsets it has deleted. The group stays locked until the deletion is durable, so that
// no member begins to read such a topic meanwhile.
func (c *Coordinator) DeleteOffsets(ctx context.Context, req *kmsg.OffsetDeleteRequest,
	authorize func(topic string) error) (topics []kmsg.OffsetDeleteResponseTopic, deleted []oncelog.TopicPartition,
	err error) {
	g, err := c.lock(ctx, req.Group)
	if err != nil {
		return nil, nil, err
	}
	defer c.unlock(g)
	if !g.machine.Known() {
		if _, err := c.store.Groups().Describe(ctx, req.Group); err != nil {
			return nil, nil, err
		}
	}
	subscribed, code := g.machine.Subscribed(c.topics.now().topics)
	if code != membership.OK {
		return nil, nil, refusal.New(int16(code), "the group is a share group, or has members that are no consumers")
	}
	inputs := c.pipelineInputs(req.Group)
	seen := map[oncelog.TopicPartition]bool{}
	for _, t := range req.Topics {
		answers := kmsg.NewOffsetDeleteResponseTopic()
		answers.Topic = t.Topic
		denied := authorize(t.Topic)
		for _, p := range t.Partitions {
			tp := oncelog.TopicPartition{Topic: t.Topic, Index: p.Partition}
			err := cmp.Or(denied, c.checkExists(tp))
			if err == nil && (subscribed(t.Topic) || slices.Contains(inputs, t.Topic)) {
				err = errSubscribed
			}
			if err == nil && !seen[tp] {
				seen[tp], deleted = true, append(deleted, tp)
			}
			a := kmsg.NewOffsetDeleteResponseTopicPartition()
			a.Partition, a.ErrorCode = p.Partition, refusal.CodeOf(err)
			answers.Partitions = append(answers.Partitions, a)
		}
		topics = append(topics, answers)
	}
	if _, err := c.store.Groups().DeleteOffsets(ctx, req.Group, deleted); err != nil {
		return nil, nil, err
	}
	return topics, deleted, nil
}

// errNoPartition refuses an offset of a partition that does not exist.
var errNoPartition = refusal.New(errorcode.UnknownTopicOrPartition, "the partition does not exist")

// checkExists returns an error if a partition does not exist. One that cannot be read has offsets
// like any other.
func (c *Coordinator) checkExists(tp oncelog.TopicPartition) error {
	if _, err := c.store.Find(tp); errors.Is(err, oncelog.ErrUnknownPartition) {
		return errNoPartition
	}
	return nil
}
