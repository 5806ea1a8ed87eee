package oncelog

import (
	"cmp"
	"context"
	"time"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/internal/store/hook"
	"github.com/oncelog/oncelog/log"
)

func init() {
	hook.StoreLog = func(store any, tp TopicPartition) (*log.Log, error) {
		return store.(*Store).catalog.Partition(tp)
	}
	hook.StoreFS = func(store any) FS {
		s := store.(*Store)
		if s.options.ReadOnly {
			return nil
		}
		return s.catalog.FS()
	}
	hook.InMemory = func(store any) bool {
		_, inMemory := store.(*Store).options.FS.(*MemFS)
		return inMemory
	}
	hook.CheckTopic = func(store any, name string, config any) error {
		s, c := store.(*Store), catalog.TopicConfig(config.(TopicConfig))
		return cmp.Or(s.checkTiered(name, &c), s.catalog.CheckConfig(name, c))
	}
	hook.TopicDefaults = func(store any) any { return store.(*Store).defaults.Load() }
	hook.FlusherTime = func(store any) time.Duration { return store.(*Store).catalog.JournalStats().Serial }
	hook.AwaitMore = (*Store).awaitMore
	hook.Shares = func(store any) any { return store.(*Store).shares }
	hook.Catalog = func(store any) any { return store.(*Store).catalog }
	hook.Offsets = func(store any) any { return store.(*Store).groups.offsets }
	hook.TryReceive = func(ctx context.Context, queue any) (any, error) { return queue.(*Queue).tryReceive(ctx) }
	hook.OpenNode = func(dir string, options, node any) (any, error) {
		return openNode(dir, options.(Options), node.(catalog.Node))
	}
}

// OpenHeld opens the directory of a cluster node. Without a valid key, it returns ErrOwned.
//
// Deprecated: programs cannot get a key. Use package cluster.
func OpenHeld(k owner.Key, dir string, o Options, n catalog.Node) (*nodeStores, error) {
	if !k.Fits() {
		return nil, ErrOwned
	}
	return openNode(dir, o, n)
}

// HeldLog returns the log of a partition. Without a valid key, it returns ErrOwned.
//
// Deprecated: programs cannot get a key. Use Find.
func (s *Store) HeldLog(k owner.Key, tp TopicPartition) (*log.Log, error) {
	if !k.Fits() {
		return nil, ErrOwned
	}
	return hook.StoreLog(s, tp)
}
