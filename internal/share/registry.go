package share

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/grouprecord"
	"github.com/oncelog/oncelog/internal/store/offsets"
	"github.com/oncelog/oncelog/log"
)

// A record in __consumer_offsets lists the partitions in which a share group has state. Kafka initializes a
// partition that is not listed, which erases its progress. So a partition is listed before it delivers
// anything. The record also reserves the name of the group.

// checkType returns ErrGroupType if a name belongs to another kind of group.
func (c *Coordinator) checkType(ctx context.Context, group string) error {
	if c.o.Catalog.Total(topic.ConsumerOffsets) == 0 {
		return nil
	}
	if _, err := c.o.Offsets.Records(ctx, group); err != nil { // it waits for records that are on their way
		return err
	}
	d, err := c.o.Offsets.Describe(ctx, group)
	if errors.Is(err, offsets.ErrUnknownGroup) {
		return nil
	}
	if err == nil && d.Kind != storage.GroupShare {
		return fmt.Errorf("%w: %q is a consumer group; choose another name, or delete that group", ErrGroupType, group)
	}
	return err
}

// register makes the state of these partitions of a group durable, and lists them. The caller holds admin.
func (c *Coordinator) register(ctx context.Context, group string, list []*Partition) error {
	list = slices.DeleteFunc(slices.Clone(list), func(p *Partition) bool { return p.registered.Load() })
	if len(list) == 0 {
		return nil
	}
	if err := errors.Join(c.checkType(ctx, group), saveAll(ctx, list)); err != nil {
		return err
	}
	if err := c.o.Store.CreateStateTopic(ctx, topic.ConsumerOffsets); err != nil {
		return err
	}
	err := c.changeListing(ctx, group, func(s *grouprecord.ShareState) (keep bool) {
		for _, p := range list {
			addListed(s, grouprecord.TopicID(p.key.Topic), c.o.Catalog.TopicName(p.key.Topic), p.key.Index)
		}
		return true
	})
	if err != nil {
		return err
	}
	for _, p := range list {
		p.registered.Store(true)
	}
	return nil
}

// addListed lists a partition as initialized, and as nothing else.
func addListed(s *grouprecord.ShareState, id grouprecord.TopicID, name string, index int32) {
	for i := range s.Initializing {
		if t := &s.Initializing[i]; t.TopicID == id {
			t.Partitions = slices.DeleteFunc(t.Partitions, func(n int32) bool { return n == index })
		}
	}
	s.Initializing = slices.DeleteFunc(s.Initializing, func(t grouprecord.ShareTopic) bool { return len(t.Partitions) == 0 })
	s.Deleting = slices.DeleteFunc(s.Deleting, func(t grouprecord.NamedTopic) bool { return t.TopicID == id })
	i := slices.IndexFunc(s.Initialized, func(t grouprecord.ShareTopic) bool { return t.TopicID == id })
	if i < 0 {
		i, s.Initialized = len(s.Initialized), append(s.Initialized, grouprecord.ShareTopic{TopicID: id, Topic: name})
	}
	if t := &s.Initialized[i]; !slices.Contains(t.Partitions, index) {
		t.Partitions = append(t.Partitions, index)
	}
}

// unregister takes the chosen topics off the list of a group. The caller holds admin.
func (c *Coordinator) unregister(ctx context.Context, group string, chosen func(storage.TopicID) bool) error {
	return c.changeListing(ctx, group, func(s *grouprecord.ShareState) (keep bool) {
		listed := func(t grouprecord.ShareTopic) bool { return chosen(storage.TopicID(t.TopicID)) }
		s.Initializing, s.Initialized = slices.DeleteFunc(s.Initializing, listed), slices.DeleteFunc(s.Initialized, listed)
		s.Deleting = slices.DeleteFunc(s.Deleting, func(t grouprecord.NamedTopic) bool { return chosen(storage.TopicID(t.TopicID)) })
		return true
	})
}

// forget deletes the record of a group that has no state. The caller holds admin.
func (c *Coordinator) forget(ctx context.Context, group string) error {
	return c.changeListing(ctx, group, func(*grouprecord.ShareState) (keep bool) { return false })
}

// changeListing stores what change makes of the record of a group, and returns when that is durable. It creates
// no empty record.
func (c *Coordinator) changeListing(ctx context.Context, group string, change func(*grouprecord.ShareState) (keep bool)) error {
	if c.o.Catalog.Total(topic.ConsumerOffsets) == 0 { // register has created it
		return nil
	}
	current, err := c.o.Offsets.Records(ctx, group)
	if err != nil {
		return err
	}
	record := offsets.GroupRecord{Key: grouprecord.AppendKey(nil, grouprecord.TypeShareState, group)}
	listing, before := new(grouprecord.ShareState), []byte(nil)
	if i := slices.IndexFunc(current, func(r offsets.GroupRecord) bool { return bytes.Equal(r.Key, record.Key) }); i >= 0 {
		before = current[i].Value
		v, err := grouprecord.ReadValue(grouprecord.TypeShareState, before)
		if err != nil {
			return fmt.Errorf("read the partitions of share group %q in %s: %w", group, topic.ConsumerOffsets, err)
		}
		listing = v.(*grouprecord.ShareState)
	}
	if change(listing) && (before != nil || len(listing.Initialized) > 0) {
		record.Value = grouprecord.AppendValue(nil, listing)
	}
	if bytes.Equal(record.Value, before) {
		return nil
	}
	done, err := c.o.Offsets.PublishRecords(ctx, group, []offsets.GroupRecord{record})
	if err != nil {
		return err
	}
	l, err := c.o.Catalog.StateLog(done.Partition)
	if err != nil {
		return err
	}
	return l.Await(ctx, done.End, log.DurabilityDefault)
}
