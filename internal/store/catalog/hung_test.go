package catalog

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log"
)

// TestChange_EndsWithContext makes changes on a device that hangs. Each returns when its
// context ends, and takes effect once the device continues.
func TestChange_EndsWithContext(t *testing.T) {
	for name, change := range map[string]func(ctx context.Context, c *Catalog) error{
		"create": func(ctx context.Context, c *Catalog) error { return c.CreateTopic(ctx, "b", TopicConfig{}) },
		"add":    func(ctx context.Context, c *Catalog) error { return c.AddPartitions(ctx, "a", 2) },
		"alter": func(ctx context.Context, c *Catalog) error {
			return c.AlterTopic(ctx, "a", TopicConfig{SegmentBytes: 1 << 20})
		},
		"delete":  func(ctx context.Context, c *Catalog) error { return c.DeleteTopic(ctx, "a") },
		"reserve": func(ctx context.Context, c *Catalog) error { _, err := c.ReserveIDs(ctx, 1); return err },
	} {
		t.Run(name, func(t *testing.T) {
			fsys := faultfs.New(newMem(t), faultfs.Plan{})
			c := mustOpen(t, on(fsys))
			mustCreate(t, c, "a", TopicConfig{})
			before := c.manifestNow()
			plan, inside, release := stuck(faultfs.Sync)
			fsys.SetPlan(plan)
			ctx, cancel := context.WithCancel(t.Context())
			go func() {
				<-inside
				cancel()
			}()
			if err := change(ctx, c); !errors.Is(err, context.Canceled) || !errors.Is(err, log.ErrOutcomeUnknown) {
				t.Errorf("on a hung device: %v", err)
			}
			late, stop := context.WithTimeout(t.Context(), time.Millisecond)
			defer stop()
			if err := change(late, c); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("behind it: %v", err)
			}
			release()
			if c.manifestNow() == before {
				t.Error("the change was not made")
			}
			mustClose(t, c)
		})
	}
}

// manifestNow returns the manifest once no change is in progress.
func (c *Catalog) manifestNow() *datadir.Manifest {
	c.changeMu.Lock()
	defer c.changeMu.Unlock()
	return c.manifest
}

// TestDeleteTopic_FrozenPartition deletes a topic with a frozen partition.
func TestDeleteTopic_FrozenPartition(t *testing.T) {
	c := mustOpen(t, on(newMem(t)))
	mustCreate(t, c, "a", TopicConfig{})
	l, err := c.Partition(at("a", 0))
	if err != nil {
		t.Fatal(err)
	}
	if err := owner.Inside(l).Freeze(t.Context()); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	if err := c.DeleteTopic(ctx, "a"); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v, want the end of the context", err)
	}
	owner.Inside(l).Thaw()
	c.manifestNow()
	if _, err := c.Partition(at("a", 0)); !errors.Is(err, ErrUnknownPartition) {
		t.Errorf("the topic is not deleted: %v", err)
	}
	mustClose(t, c)
}
