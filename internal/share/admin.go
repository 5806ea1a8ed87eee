package share

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/share/delivery"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/staterecord"
	"github.com/oncelog/oncelog/internal/store/statetopic"
)

// Initialize gives a group state in all partitions of these topics in which it has none. Their start offsets
// are set at the first fetch. A partition that was added to a topic in which the group has state begins at
// its first record, as in Kafka. Errors: those of Partition.
func (c *Coordinator) Initialize(ctx context.Context, group string, topics ...storage.TopicID) error {
	var keys []Key
	fresh := false
	for _, id := range topics {
		name, err := c.topicName(id)
		if err != nil {
			return err
		}
		for n := 0; ; n++ {
			tp, present := c.o.Catalog.Nth(name, n)
			if !present {
				break
			}
			k := Key{Group: group, Topic: id, Index: tp.Index}
			p := c.lookup(k)
			keys, fresh = append(keys, k), fresh || p == nil || !p.registered.Load()
		}
	}
	if !fresh {
		return c.writable()
	}
	_, err := c.initialize(ctx, group, keys)
	return err
}

// initialize returns the partitions of keys, and creates those that do not exist.
func (c *Coordinator) initialize(ctx context.Context, group string, keys []Key) ([]*Partition, error) {
	if err := c.lockAdmin(ctx, group); err != nil {
		return nil, err
	}
	defer c.admin.Unlock()
	shards, err := c.prepare(ctx, group, keys)
	if err != nil {
		return nil, err
	}
	list, known := make([]*Partition, len(keys)), map[storage.TopicID]bool{}
	for i, k := range keys {
		list[i] = c.lookup(k)
		known[k.Topic] = known[k.Topic] || list[i] != nil
	}
	for i, k := range keys {
		start := int64(-1)
		if known[k.Topic] {
			start = 0
		}
		if list[i] = c.lookup(k); list[i] == nil { // a key may occur twice
			list[i] = c.create(k, shards[i], start)
		}
	}
	return list, c.register(ctx, group, list)
}

// prepare checks that a group can have state for keys, and returns their shards. The caller holds admin.
func (c *Coordinator) prepare(ctx context.Context, group string, keys []Key) ([]*shard, error) {
	for _, k := range keys {
		// A partition that failed to open gets state too, so that it does not keep the group from the others.
		if _, err := c.dataLog(k); errors.Is(err, topic.ErrUnknownPartition) {
			return nil, err
		}
	}
	if err := c.checkType(ctx, group); err != nil {
		return nil, err
	}
	if err := c.o.Store.CreateStateTopic(ctx, topic.ShareGroupState); err != nil {
		return nil, err
	}
	shards := make([]*shard, len(keys))
	for i, k := range keys {
		var err error
		if shards[i], err = c.shardOf(ctx, k); err != nil {
			return nil, err
		}
	}
	return shards, nil
}

// create publishes a partition for a key that has no state. The caller holds admin.
func (c *Coordinator) create(k Key, s *shard, start int64) *Partition {
	p := c.newPartition(k, s, state{window: delivery.New(start), snapshotAt: -1, createMs: c.o.Now().UnixMilli()})
	p.needsSnapshot = true
	c.publish(p)
	return p
}

// replace makes old stale, and publishes a copy that change has modified. If change fails, nothing happens. The
// caller holds admin.
func (c *Coordinator) replace(ctx context.Context, old *Partition, change func(*Partition) error) (*Partition, error) {
	if err := old.letterTurn.Lock(ctx); err != nil { // letters that are being written would be written again
		return nil, err
	}
	defer old.letterTurn.Unlock()
	if err := old.writeTurn.Lock(ctx); err != nil {
		return nil, err
	}
	defer old.writeTurn.Unlock()
	old.mu.Lock()
	p := c.newPartition(old.key, old.shard, old.state)
	p.window, p.pins = old.window.Clone(), slices.Clone(old.pins)
	for i := range p.pins {
		p.pins[i].offsets = slices.Clone(p.pins[i].offsets)
	}
	p.config, p.configured, p.cut, p.needsSnapshot = old.config, old.configured, old.cut, true
	p.careful = old.careful
	p.failures = nil // their offsets may be delivered again, or be those of other records
	p.registered.Store(old.registered.Load())
	p.served.Store(old.served.Load())
	err := change(p)
	if err == nil {
		c.retireLocked(old)
	}
	old.mu.Unlock()
	if err != nil {
		return nil, err
	}
	p.window.Tally = delivery.Tally{}
	c.publish(p)
	return p, nil
}

// saveAll returns once the state of these partitions is durable.
func saveAll(ctx context.Context, list []*Partition) error {
	tickets := make([]Ticket, len(list))
	for i, p := range list {
		var err error
		if tickets[i], err = p.save(ctx); err != nil {
			return err
		}
	}
	return awaitAll(ctx, tickets)
}

func awaitAll(ctx context.Context, tickets []Ticket) error {
	for _, t := range tickets {
		if err := t.Await(ctx); err != nil {
			return err
		}
	}
	return nil
}

// Start is a start offset for Alter. An Offset of −1 leaves it to the group's configuration.
type Start struct {
	Topic  storage.TopicID
	Index  int32
	Offset int64
}

// Alter sets start offsets of a group, and forgets what was delivered in those partitions. The caller makes sure
// that the group has no members.
//
// Errors: ErrInvalidOffset, ErrInUse, those of Partition. After the error of an append, some may take effect.
func (c *Coordinator) Alter(ctx context.Context, group string, starts []Start) error {
	keys := make([]Key, len(starts))
	for i, s := range starts {
		if s.Offset < -1 || s.Offset > staterecord.OffsetMax {
			return fmt.Errorf("%w: %d", ErrInvalidOffset, s.Offset)
		}
		keys[i] = Key{Group: group, Topic: s.Topic, Index: s.Index}
	}
	if err := c.lockAdmin(ctx, group); err != nil {
		return err
	}
	defer c.admin.Unlock()
	if len(keys) == 0 {
		return nil
	}
	shards, err := c.prepare(ctx, group, keys)
	if err != nil {
		return err
	}
	if err := c.checkIdle(group); err != nil {
		return err
	}
	for i, k := range keys {
		old := c.lookup(k)
		if old == nil {
			c.create(k, shards[i], starts[i].Offset)
			continue
		}
		_, err := c.replace(ctx, old, func(p *Partition) error {
			if len(p.pins) > 0 {
				return errPinned(group)
			}
			p.window, p.letters, p.cut = delivery.New(starts[i].Offset), staterecord.Letters{}, 0
			return nil
		})
		if err != nil {
			return err
		}
	}
	list := make([]*Partition, len(keys))
	for i, k := range keys { // a key may occur twice
		list[i] = c.lookup(k)
	}
	if err := saveAll(ctx, list); err != nil {
		return err
	}
	return c.register(ctx, group, list)
}

// checkIdle returns ErrInUse if a group has an open queue or records in a transaction.
func (c *Coordinator) checkIdle(group string) error {
	if c.Attached(group) > 0 {
		return fmt.Errorf("%w: close the queues of %q first", ErrInUse, group)
	}
	for _, p := range c.partitionsOf(group) {
		if err := p.settle(); err != nil {
			return err
		}
		p.mu.Lock()
		pinned := len(p.pins) > 0
		p.mu.Unlock()
		if pinned {
			return errPinned(group)
		}
	}
	return nil
}

func errPinned(group string) error {
	return fmt.Errorf("%w: a transaction accepts records of %q; wait until it has ended", ErrInUse, group)
}

// Delete deletes the state of a group in these topics, or in all if there are none. The caller makes sure
// that the group has no members.
//
// Errors: ErrInUse, a *topic.StateError, those of Store.Writable and of appends.
func (c *Coordinator) Delete(ctx context.Context, group string, topics ...storage.TopicID) error {
	if err := c.lockAdmin(ctx, group); err != nil {
		return err
	}
	defer c.admin.Unlock()
	if err := errors.Join(c.complete(), c.loadAll(ctx)); err != nil {
		return err
	}
	if err := c.checkIdle(group); err != nil {
		return err
	}
	err := c.delete(ctx, group, func(id storage.TopicID) bool { return len(topics) == 0 || slices.Contains(topics, id) })
	if err != nil || len(topics) > 0 {
		return err
	}
	return c.forget(ctx, group) // last, so that a deletion that was interrupted still finds the group
}

// complete returns an error if the state topic exists and a partition of it is absent.
func (c *Coordinator) complete() error {
	if !c.exists() {
		return nil
	}
	return c.logs.Complete()
}

// delete deletes the state of a group in the chosen topics. The caller holds admin.
func (c *Coordinator) delete(ctx context.Context, group string, chosen func(storage.TopicID) bool) error {
	list := slices.DeleteFunc(c.partitionsOf(group), func(p *Partition) bool { return !chosen(p.key.Topic) })
	for _, p := range list {
		p.registered.Store(false)
	}
	// In this order, because Kafka cannot use a partition that is listed and has no state.
	if err := c.unregister(ctx, group, chosen); err != nil {
		return err
	}
	tickets := make([]Ticket, len(list))
	for i, p := range list {
		var err error
		if tickets[i], err = p.delete(ctx); err != nil {
			return err
		}
	}
	return awaitAll(ctx, tickets)
}

// delete appends the tombstone of the partition, and retires it. The caller holds admin.
func (p *Partition) delete(ctx context.Context) (Ticket, error) {
	if err := p.writeTurn.Lock(ctx); err != nil {
		return Ticket{}, err
	}
	defer p.writeTurn.Unlock()
	w := statetopic.NewWriter()
	defer w.Release()
	w.Reset(batch.Plain)
	w.Key = staterecord.AppendKey(w.Key[:0], staterecord.TypeSnapshot, p.key)
	w.Add(p.c.o.Now().UnixMilli(), w.Key, nil)
	if _, err := p.append(ctx, w, 0); err != nil {
		return Ticket{}, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.c.retireLocked(p)
	return Ticket{log: p.shard.log, end: p.written}, nil
}

// TopicDeleted deletes the state of all groups in a topic that no longer exists. An error is only reported,
// because a new topic gets another id, and Maintain tries again.
func (c *Coordinator) TopicDeleted(ctx context.Context, id storage.TopicID) {
	if !c.exists() || c.writable() != nil || c.admin.Lock(ctx) != nil {
		return
	}
	defer c.admin.Unlock()
	err := c.loadAll(ctx)
	c.report(ctx, topic.Partition{}, errors.Join(err, c.deleteTopics(ctx, func(t storage.TopicID) bool { return t == id })))
}

// deleteTopics deletes the loaded state of all groups in the chosen topics. The caller holds admin.
func (c *Coordinator) deleteTopics(ctx context.Context, chosen func(storage.TopicID) bool) (all error) {
	done := ""
	for _, p := range c.partitions(nil) {
		if group := p.key.Group; group != done && chosen(p.key.Topic) {
			done = group
			if err := c.delete(ctx, group, chosen); err != nil {
				all = errors.Join(all, fmt.Errorf("delete the progress of group %q in a deleted topic: %w", group, err))
			}
		}
	}
	return all
}
