package catalog

import (
	"context"
	"slices"

	"github.com/oncelog/oncelog/internal/topic"
	"github.com/oncelog/oncelog/log"
)

// After a power loss, appends at DurabilityOS may be lost; after journal and mapped file were
// set aside, any append may be. Then ongoing transactions may have lost records, and groups
// may have read what is gone. The manifest lists these topics until ForgetLost, in case the
// next openings are killed before they have aborted the transactions.

// withLost returns the manifest with exactly the topics marked for which lost returns true.
func (m *manifest) withLost(lost func(*manifestTopic) bool) (n *manifest, changed bool) {
	next := *m
	next.topics = slices.Clone(m.topics)
	for i := range next.topics {
		t := &next.topics[i]
		is := lost(t)
		changed = changed || is != t.lost
		t.lost = is
	}
	return &next, changed
}

// afterPowerLoss returns the manifest after a power loss. Without transactions and groups it
// marks no topics, since nothing depends on that.
func (m *manifest) afterPowerLoss(standard log.Durability) (n *manifest, changed bool) {
	_, transactions := m.find(topic.TransactionState)
	_, groups := m.find(topic.ConsumerOffsets)
	if !transactions && !groups {
		return m, false
	}
	return m.withLost(func(t *manifestTopic) bool {
		return t.lost || t.durability(standard) == log.DurabilityOS
	})
}

// durability returns the level of a topic. standard is that of the store.
func (t *manifestTopic) durability(standard log.Durability) log.Durability {
	if t.config != nil && t.config.Durability != log.DurabilityDefault {
		return t.config.Durability
	}
	return standard
}

// Lost returns the topics that may have lost records which readers had seen, since the last
// ForgetLost.
func (c *Catalog) Lost() (names []string) {
	c.changeMu.Lock()
	defer c.changeMu.Unlock()
	for _, t := range c.manifest.topics {
		if t.lost {
			names = append(names, t.name)
		}
	}
	return names
}

// ForgetLost removes the named topics from Lost, or all if it gets no names. Call it when all
// transactions that may have lost records have ended, and the offsets of groups were corrected.
// Errors: log.ErrReadOnly, log.ErrClosed, those of the file system.
func (c *Catalog) ForgetLost(ctx context.Context, names ...string) error {
	return c.change(ctx, func() error { return c.forgetLostLocked(ctx, names) })
}

func (c *Catalog) forgetLostLocked(ctx context.Context, names []string) error {
	m, changed := c.manifest.withLost(func(t *manifestTopic) bool { return t.lost && len(names) > 0 && !slices.Contains(names, t.name) })
	if !changed {
		return nil
	}
	if err := c.changeable(); err != nil {
		return err
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	return c.commit(m)
}
