package catalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/store/datadir"
)

// Reconfiguration is a change of many topics and properties that happens in one step.
type Reconfiguration struct {
	Topics     map[string]TopicConfig // by name; each keeps its level of durability
	Properties map[string]string      // "" removes one
	// Sizes has SegmentBytes, SegmentAge, BatchBytesMax and IndexIntervalBytes for topics in
	// which they are 0, except state topics. They are not stored.
	Sizes TopicConfig
	// Applied is called when the change is in effect, also if the caller has stopped waiting for it.
	Applied func()
}

// sizes holds Reconfiguration.Sizes of the last Reconfigure.
type sizes struct{ last atomic.Pointer[TopicConfig] }

func (s *sizes) load() *TopicConfig {
	if s == nil {
		return nil
	}
	return s.last.Load()
}

// retentionHeld reports whether retention waits for the first Reconfigure.
func (o *Options) retentionHeld() bool { return o.HoldRetention && o.sizes.load() == nil }

// Reconfigure stores and applies a change. After a crash all of it is there, or nothing. A change
// without topics and properties writes nothing.
//
// Errors: ErrUnknownPartition, ErrInvalidConfig, those of CreateTopic.
func (c *Catalog) Reconfigure(ctx context.Context, r Reconfiguration) error {
	if err := c.change(ctx, func() error { return c.reconfigureLocked(ctx, &r) }); err != nil {
		return fmt.Errorf("configure topics: %w%s", err, datadir.Advice(err))
	}
	return nil
}

func (c *Catalog) reconfigureLocked(ctx context.Context, r *Reconfiguration) error {
	if err := c.o.checkBatchSize(r.Sizes); err != nil {
		return err
	}
	if len(r.Topics)+len(r.Properties) > 0 {
		if err := errors.Join(c.changeable(), ctx.Err()); err != nil {
			return err
		}
		ch, err := c.reconfigured(r)
		if err != nil {
			return err
		}
		if err := c.enact(ctx, ch); err != nil {
			return err
		}
	}
	// The logs get their configuration before retention is released.
	o := c.o
	o.sizes = new(sizes)
	o.sizes.last.Store(&r.Sizes)
	for _, p := range c.all() {
		if i, found := c.manifest.Find(p.Topic); found && p.log != nil && p.log.Failed() == nil {
			owner.Inside(p.log).SetConfig(o.logConfig(p.Topic, c.manifest.Topics[i].Config))
		}
	}
	c.o.sizes.last.Store(&r.Sizes)
	r.Applied()
	return nil
}

// reconfigured validates a reconfiguration, and returns it as a change of the manifest.
func (c *Catalog) reconfigured(r *Reconfiguration) (*datadir.Change, error) {
	ch := &datadir.Change{Properties: r.Properties}
	for _, name := range slices.Sorted(maps.Keys(r.Topics)) {
		i, found := c.manifest.Find(name)
		if !found {
			return nil, fmt.Errorf("topic %q: %w", name, ErrUnknownPartition)
		}
		t, config := c.manifest.Topics[i], r.Topics[name]
		config.Partitions, config.Durability = 0, 0
		if t.Config != nil {
			config.Durability = t.Config.Durability
		}
		if err := cmp.Or(c.o.validate(config), t.Configure(config)); err != nil {
			return nil, fmt.Errorf("topic %q: %w", name, err)
		}
		ch.Topics = append(ch.Topics, t)
	}
	return ch, nil
}
