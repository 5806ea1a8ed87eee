package catalog

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/loghost"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// deferredSyncs makes the syncs and checkpoints that recovery has left for later, so that a store can
// serve sooner after a crash. See startup.deferSyncs.
type deferredSyncs struct {
	store      syncStore
	room       *loghost.Room
	background context.Context
	pending    atomic.Bool // some may be left
}

// syncStore is what deferredSyncs needs of its catalog.
type syncStore interface {
	serving() []*partition
	settle(context.Context, []*partition) []error
	checkpointNow(context.Context, []*partition) map[topic.Partition]error
	failed(tp topic.Partition, what string, err error)
}

// work tries once to do what recovery has left. Failures are reported.
func (d *deferredSyncs) work() {
	if !d.pending.Load() {
		return
	}
	d.catchUp(func(*log.Log) bool { return true })
	list := d.store.serving()
	sortPartitions(list)
	for i, err := range d.store.settle(d.background, list) {
		if err != nil {
			d.store.failed(list[i].Partition, "sync", err)
		}
	}
	d.update()
}

// update records whether any log has something left.
func (d *deferredSyncs) update() { d.pending.Store(slices.ContainsFunc(d.store.serving(), isBehind)) }

func isBehind(p *partition) bool {
	return owner.Inside(p.log).Postponed() || owner.Inside(p.log).Unsettled()
}

// catchUp checkpoints the chosen logs if their recovery postponed that. It does so only once the
// reserve is allocated, because a checkpoint may need all other space.
func (d *deferredSyncs) catchUp(chosen func(*log.Log) bool) {
	if d.room.IsShort() {
		return
	}
	due := slices.DeleteFunc(d.store.serving(), func(p *partition) bool { return !owner.Inside(p.log).Postponed() || !chosen(p.log) })
	if len(due) == 0 {
		return
	}
	sortPartitions(due)
	for tp, err := range d.store.checkpointNow(d.background, due) {
		d.store.failed(tp, "checkpoint", err) // the next checkpoint tries it again
	}
}

// togetherMin is the number of partitions from which on their files are synced together. That
// also waits for what other programs have written to the file system.
const togetherMin = 64

// syncsTogether reports whether the files of n partitions are synced with vfs.SyncAll.
func (c *Catalog) syncsTogether(n int) bool {
	return n >= togetherMin && vfs.CanSyncAll(c.o.Log.FS, c.dir)
}

// settle settles those logs that are unsettled, and returns an error or nil for each of the list.
func (c *Catalog) settle(ctx context.Context, list []*partition) []error {
	c.settleTogether(ctx, list)
	errs := make([]error, len(list))
	_ = inParallel(len(list), c.o.Parallelism, func(i int) error {
		if l := list[i].log; l != nil && owner.Inside(l).Unsettled() {
			errs[i] = owner.Inside(l).Settle(ctx)
		}
		return nil
	})
	return errs
}

// settleTogether settles many logs with a few flushes. If anything fails they stay unsettled, and
// each finds out by itself whether it is concerned.
//
// Another program may have consumed a write error, so the sync is repeated on the descriptor of .lock, which
// has been open since startup.
func (c *Catalog) settleTogether(ctx context.Context, list []*partition) {
	list = slices.DeleteFunc(slices.Clone(list), func(p *partition) bool {
		return p.log == nil || p.log.Failed() != nil || !owner.Inside(p.log).Unsettled()
	})
	if !c.syncsTogether(len(list)) {
		return
	}
	dirs := make([]string, len(list))
	err := inParallel(len(list), c.o.Parallelism, func(i int) (err error) {
		dirs[i], err = owner.Inside(list[i].log).BeginSettling(ctx)
		return err
	})
	if err != nil || c.lock.SyncAll(c.o.Log.FS, dirs) != nil {
		return
	}
	for _, p := range list {
		_ = owner.Inside(p.log).Settled(ctx) // it is closed, or stays unsettled
	}
}
