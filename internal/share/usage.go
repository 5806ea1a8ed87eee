package share

import (
	"context"

	"github.com/oncelog/oncelog/internal/storage"
)

// Load reads the state of all share partitions, so that MemoryBytes, Has and HasTopic know them.
func (c *Coordinator) Load(ctx context.Context) error { return c.read(ctx, func() {}) }

// Has reports whether a share partition has state that is loaded.
func (c *Coordinator) Has(k Key) bool { return c.lookup(k) != nil }

// HasTopic reports whether a group has loaded state for all partitions of a topic. That is true of a topic that does
// not exist.
func (c *Coordinator) HasTopic(group string, id storage.TopicID) bool {
	name := c.o.Catalog.TopicName(id)
	for n := 0; ; n++ {
		tp, present := c.o.Catalog.Nth(name, n)
		if !present {
			return true
		}
		if !c.Has(Key{Group: group, Topic: id, Index: tp.Index}) {
			return false
		}
	}
}
