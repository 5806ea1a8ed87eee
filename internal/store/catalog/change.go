package catalog

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// CreateTopic creates a topic. On return it is durable and takes appends.
//
// Errors: topic.ErrInvalidName, ErrInvalidConfig, ErrTopicExists, ErrInternalTopic for more
// than one partition of such a topic, log.ErrNoSpace, those of the file system. After an error
// there is no topic, and its files are removed later. Only after log.ErrOutcomeUnknown may a
// crash bring it back, empty, until the manifest is written again: at the next tick of
// maintenance, with the next change, or in Close.
func (c *Catalog) CreateTopic(ctx context.Context, name string, config TopicConfig) error {
	if config.Partitions == 0 {
		config.Partitions = 1
	}
	err := topic.CheckName(name)
	if err == nil && name == topic.ClusterMetadata {
		err = fmt.Errorf("%w: it is Kafka's own", topic.ErrInvalidName)
	}
	if err == nil {
		err = c.o.validate(config)
	}
	if err == nil && (topic.Partition{Topic: name}).Internal() && config.Partitions != 1 {
		err = fmt.Errorf("%w: made here it has one partition, not %d", ErrInternalTopic, config.Partitions)
	}
	if err != nil {
		return fmt.Errorf("create topic %q: %w", name, err)
	}
	if err := c.configure(ctx, config, func() error { return c.createLocked(ctx, name, config) }); err != nil {
		return fmt.Errorf("create topic %q: %w%s", name, vfs.NoSpace(err), datadir.Advice(err))
	}
	return nil
}

func (c *Catalog) createLocked(ctx context.Context, name string, config TopicConfig) error {
	if err := errors.Join(c.changeable(), ctx.Err()); err != nil {
		return err
	}
	if i, found := c.manifest.Find(name); found && !c.vacant(&c.manifest.Topics[i]) {
		return ErrTopicExists
	}
	for _, t := range c.manifest.Topics {
		if topic.Collide(t.Name, name) {
			return fmt.Errorf("%w: it collides with topic %q, as '.' and '_' are one in Kafka's metrics", topic.ErrInvalidName, t.Name)
		}
	}
	t := datadir.Topic{Name: name, Partitions: int32(config.Partitions)}
	if _, err := rand.Read(t.ID[:]); err != nil {
		return err
	}
	if err := t.Configure(config); err != nil {
		return err
	}
	return c.enact(ctx, &datadir.Change{Topics: []datadir.Topic{t}})
}

// AddPartitions increases the number of partitions of a topic to total. Errors:
// ErrUnknownPartition, ErrInvalidConfig if it has as many already, ErrInternalTopic.
func (c *Catalog) AddPartitions(ctx context.Context, name string, total int) error {
	if err := c.change(ctx, func() error { return c.addLocked(ctx, name, total) }); err != nil {
		return fmt.Errorf("add partitions to topic %q: %w%s", name, vfs.NoSpace(err), datadir.Advice(err))
	}
	return nil
}

func (c *Catalog) addLocked(ctx context.Context, name string, total int) error {
	if err := errors.Join(c.changeable(), ctx.Err()); err != nil {
		return err
	}
	i, found := c.manifest.Find(name)
	if !found {
		return ErrUnknownPartition
	}
	t := c.manifest.Topics[i]
	switch {
	case (topic.Partition{Topic: name}).Internal():
		return fmt.Errorf("%w: its number of partitions never changes", ErrInternalTopic)
	case total <= int(t.Partitions) || total > PartitionsMax:
		return fmt.Errorf("%w: it has %d partitions, want more than that and at most %d", ErrInvalidConfig, t.Partitions, PartitionsMax)
	}
	t.Partitions = int32(total)
	return c.enact(ctx, &datadir.Change{Topics: []datadir.Topic{t}})
}

// AlterTopic replaces the configuration of a topic, durably, and applies it. Partitions must
// be 0 or the present number.
//
// A new level of durability applies to every append that begins after the return. Appends to
// the topic wait during the change; what was appended before is on the device before the level
// changes. If a change of the level returns log.ErrOutcomeUnknown, the partitions are refused
// until Reopen or ReopenStarved. The level cannot change while a partition has failed: log.ErrLatched.
func (c *Catalog) AlterTopic(ctx context.Context, name string, config TopicConfig) error {
	return c.AlterTopicAndProperties(ctx, name, config, nil)
}

// AlterTopicAndProperties is AlterTopic that also stores some properties, in the same durable step.
func (c *Catalog) AlterTopicAndProperties(ctx context.Context, name string, config TopicConfig, properties map[string]string) error {
	if err := c.configure(ctx, config, func() error { return c.alterLocked(ctx, name, config, properties) }); err != nil {
		return fmt.Errorf("alter topic %q: %w%s", name, err, datadir.Advice(err))
	}
	return nil
}

func (c *Catalog) alterLocked(ctx context.Context, name string, config TopicConfig, properties map[string]string) error {
	if err := errors.Join(c.changeable(), ctx.Err(), c.o.validate(config)); err != nil {
		return err
	}
	i, found := c.manifest.Find(name)
	if !found {
		return ErrUnknownPartition
	}
	t := c.manifest.Topics[i]
	if config.Partitions != 0 && config.Partitions != int(t.Partitions) {
		return fmt.Errorf("%w: it has %d partitions; AddPartitions changes that", ErrInvalidConfig, t.Partitions)
	}
	old := c.o.logConfig(name, t.Config)
	if err := t.Configure(config); err != nil {
		return err
	}
	wanted := c.o.logConfig(name, t.Config)
	list := slices.DeleteFunc(c.all(), func(p *partition) bool { return p.Topic != name || p.log == nil || p.log.Failed() != nil })
	levelChanges := old.Durability != wanted.Durability
	if levelChanges {
		if err := c.failedOf(name); err != nil {
			return err
		}
		// Recovery uses the level in the manifest. So everything that was appended at the old
		// level must be in the segments, and recorded, before the manifest has the new one.
		for _, p := range list {
			if err := owner.Inside(p.log).Freeze(ctx); err != nil {
				return err
			}
			defer owner.Inside(p.log).Thaw()
		}
		if err := c.emptyBuffers(ctx, list); err != nil {
			return err
		}
	}
	err := c.enact(ctx, &datadir.Change{Topics: []datadir.Topic{t}, Properties: properties})
	if err != nil && levelChanges && c.inDoubt.Load() {
		c.refuse(list, err)
	}
	return err
}

// InDoubt reports whether a crash may bring back a topic that Topics did not have before the call.
func (c *Catalog) InDoubt() bool { return c.inDoubt.Load() }

// configure runs a change that gives a topic a configuration, and writes BootFile if the topic
// needs it. If that fails, the change holds, and a crash may count as a power loss.
func (c *Catalog) configure(ctx context.Context, config TopicConfig, do func() error) error {
	return c.change(ctx, func() error {
		if err := do(); err != nil || config.Durability != log.DurabilityOS {
			return err
		}
		if err := c.boot.update(c.manifest); err != nil {
			c.event(Event{Kind: storage.EventMaintenanceFailed, File: filepath.Join(c.dir, BootFile), Err: err})
		}
		return nil
	})
}

// change runs a change of topics or partitions with changeMu held. If ctx ends before it is
// done, for example because the device hangs, the change continues in the background, other
// changes wait for it, and the error is an ErrOutcomeUnknown that wraps the one of ctx.
func (c *Catalog) change(ctx context.Context, do func() error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := wait.Lock(ctx, &c.changeMu); err != nil {
		return err
	}
	return c.finish(ctx, func() error {
		defer c.changeMu.Unlock()
		return do()
	})
}

// finish runs an operation that waits for the device. If ctx ends first, the operation
// continues in the background, and the error is an ErrOutcomeUnknown that wraps the one of
// ctx.
func (c *Catalog) finish(ctx context.Context, do func() error) error {
	if c.o.Manual { // on this goroutine, so that simulations are deterministic
		return do()
	}
	done, err := wait.Run(ctx, do)
	if !done {
		return fmt.Errorf("%w: it goes on: %w", log.ErrOutcomeUnknown, err)
	}
	return err
}

// changeable returns an error if topics and partitions cannot be changed now. It first
// resolves a change that is in doubt, since no other may build on it. The caller holds
// changeMu.
func (c *Catalog) changeable() error {
	c.mu.RLock()
	closed := c.closed.Load()
	c.mu.RUnlock()
	switch {
	case closed:
		return log.ErrClosed
	case c.o.ReadOnly:
		return log.ErrReadOnly
	}
	if err := c.path.recheck(); err != nil {
		return fmt.Errorf("%w; put the store's directory back at its path: %w", log.ErrLatched, err)
	}
	return c.resolveDoubt()
}

// tryResolveDoubt resolves a change that is in doubt, and finishes a deletion that was. A
// failure is reported, and tried again at the next tick.
func (c *Catalog) tryResolveDoubt() {
	if !c.inDoubt.Load() || !c.changeMu.TryLock() {
		return
	}
	defer c.changeMu.Unlock()
	if err := c.changeable(); err != nil {
		c.failed(topic.Partition{}, "manifest", err)
		return
	}
	_ = c.finishDeletions("") // reports errors as events
}

// A change of the manifest is validated by the method that was called, and then applied by apply,
// which is the same on all nodes of a cluster. Applying has three parts: what can be taken back,
// such as new directories; decide; and the effect on the open logs. The callers of all these
// functions hold changeMu.

// enact makes a validated change. In a cluster one that is committed is never taken back: if it
// cannot be applied, the member fails, and applies it when it is opened again.
func (c *Catalog) enact(ctx context.Context, ch *datadir.Change) error {
	m := c.member
	if m == nil {
		return c.apply(ctx, ch)
	}
	if err := m.Admit(false); err != nil {
		return err
	}
	text, err := ch.Encode()
	if err == nil {
		ch, err = datadir.DecodeChange(text) // as the followers get it
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrInvalidConfig, err)
	}
	if err = c.apply(context.WithoutCancel(ctx), ch); err != nil && ch.Committed {
		return fmt.Errorf("%w: %w", log.ErrOutcomeUnknown, m.fail(err))
	}
	return err
}

func (c *Catalog) apply(ctx context.Context, ch *datadir.Change) error {
	defer c.compaction.markChosen(ch)
	if ch.Drop != "" {
		return c.drop(ch)
	}
	if members := c.newPartitions(ch); len(members) > 0 {
		return (&growth{c: c, change: ch, members: members}).apply(ctx)
	}
	return c.amend(ch)
}

// decide makes a change final: the quorum commits it, if there is one, and the manifest is written.
func (c *Catalog) decide(ch *datadir.Change) error {
	if c.member != nil && !ch.Committed {
		if err := c.member.commitChange(ch); err != nil {
			return err
		}
	}
	return c.commit(c.manifest.Revised(ch))
}

// amend applies a change that neither adds nor removes partitions.
func (c *Catalog) amend(ch *datadir.Change) error {
	if err := c.decide(ch); err != nil {
		return err
	}
	c.mu.Lock()
	c.properties = c.manifest.Properties
	for _, t := range ch.Topics {
		c.enterLocked(t)
	}
	c.mu.Unlock()
	for _, t := range ch.Topics {
		for _, p := range c.partitionMap.of(t.Name) {
			if p.log != nil && p.log.Failed() == nil {
				owner.Inside(p.log).SetConfig(c.o.logConfig(t.Name, t.Config))
			}
		}
	}
	return nil
}

// commit makes a manifest durable. The caller holds changeMu, or is Open. If that fails,
// commit writes the old manifest again. If that fails too, the change is in doubt: the error
// wraps log.ErrOutcomeUnknown, and resolveDoubt tries again later.
//
// That happens every second, before any other change, and in Close. Until then:
//   - The partitions of CreateTopic and AddPartitions do not exist, but a crash may bring them back
//     empty.
//   - The configuration from before AlterTopic applies, but a crash may bring the new one. If the
//     durability mode was to change, appends are refused until Reopen, which the store calls itself
//     after a shortage.
//   - The topic of DeleteTopic is gone and the journal frees nothing, but a crash may bring the topic
//     back with its records.
func (c *Catalog) commit(m *datadir.Manifest) error {
	b, err := c.encode(m)
	if err != nil {
		return err
	}
	path := filepath.Join(c.dir, datadir.ManifestFile)
	if err := vfs.WriteTemp(m.FS(c.fs), path+".tmp", b); err != nil {
		return fmt.Errorf("write the manifest: %w%s", err, datadir.Advice(err))
	}
	if err = c.fs.Rename(path+".tmp", path); err == nil {
		err = c.fs.SyncDir(c.dir)
	}
	if err == nil {
		c.manifest = m
		c.inDoubt.Store(false)
		c.recordRevision()
		c.reserve.fit(m)
		return nil
	}
	err = fmt.Errorf("write the manifest: %w%s", err, datadir.Advice(err))
	c.inDoubt.Store(true)
	if e := c.resolveDoubt(); e != nil {
		err = fmt.Errorf("%w: %w", log.ErrOutcomeUnknown, err)
	}
	return err
}

// recordRevision records the revision of the manifest, which is durable. After a failure, the next commit or startup
// tries again.
func (c *Catalog) recordRevision() {
	if err := c.manifest.RecordRevision(c.fs, c.dir); err != nil {
		c.event(Event{Kind: storage.EventMaintenanceFailed, File: filepath.Join(c.dir, datadir.RevisionFile), Err: err})
	}
}

// encode returns the file of a manifest, or an error if Open could not read it.
func (c *Catalog) encode(m *datadir.Manifest) ([]byte, error) {
	b, err := m.Encode(c.texts)
	if len(b) > datadir.RootFileMax {
		return nil, fmt.Errorf("%w: topics and properties would take %d bytes in the manifest, at most %d are possible", ErrInvalidConfig, len(b), datadir.RootFileMax)
	}
	return b, err
}

// resolveDoubt writes the manifest again if the file may differ from it, because a change
// failed. The caller holds changeMu.
func (c *Catalog) resolveDoubt() error {
	if c.inDoubt.Load() {
		b, err := c.manifest.Encode(c.texts)
		if err == nil {
			err = vfs.Replace(c.manifest.FS(c.fs), filepath.Join(c.dir, datadir.ManifestFile), b)
		}
		if err != nil {
			return fmt.Errorf("write the manifest: %w%s", err, datadir.Advice(err))
		}
		c.inDoubt.Store(false)
	}
	c.abandonLeaving()
	return nil
}

// refuse takes partitions out of service until Reopen, because recovery might use another
// level of durability than theirs, and not find what they would acknowledge. Their logs are
// frozen and have nothing in memory.
func (c *Catalog) refuse(list []*partition, cause error) {
	var final log.Metrics
	for _, p := range list {
		// Everything is durable: an error of closing the files loses nothing.
		_ = p.log.Abandon()
		addCounters(&final, p.log.Metrics())
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range list {
		c.placeLocked(&partition{Partition: p.Partition, err: fmt.Errorf("change the level of durability: %w; reopen the partition", cause)})
	}
	c.retireLocked(final)
}

// emptyBuffers writes everything of these partitions into their segments, records that, and
// leaves nothing of them in the journal and the write buffers. Their appends wait.
func (c *Catalog) emptyBuffers(ctx context.Context, list []*partition) error {
	if j := c.journal(); j != nil {
		if err := c.space.drain(ctx, j); err != nil {
			return err
		}
		// First free a half that is already closed. Otherwise the current one could not be closed.
		if err := c.space.free(ctx); err != nil {
			return err
		}
		j.CloseHalf()
		if err := c.space.free(ctx); err != nil {
			return err
		}
	}
	if err := c.checkpointAll(ctx, list); err != nil {
		return err
	}
	return inParallel(len(list), c.o.Parallelism, func(i int) error { return owner.Inside(list[i].log).Unseat() })
}

// failedOf returns the error of a failed partition of the topic, or nil. What such a partition
// has in memory can only be recovered at the level that it was appended at.
func (c *Catalog) failedOf(name string) error {
	for _, p := range c.all() {
		if p.Topic == name && p.log != nil && p.log.Failed() != nil {
			return fmt.Errorf("%s: %w", p.Partition, p.log.Failed())
		}
	}
	return nil
}
