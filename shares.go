package oncelog

import (
	"context"
	"fmt"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/quorum"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/share"
	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/internal/tier/fetcher"
	"github.com/oncelog/oncelog/log"
)

// openShares creates the share coordinator, which is closed together with the transaction coordinator.
func (s *Store) openShares(o Options) {
	term := context.Background()
	if m := s.catalog.Member(); m != nil {
		term = m.Term()
	}
	s.shares = share.New(share.Options{
		Store: shareStore{s}, Catalog: s.catalog, Term: term, Offsets: s.groups.offsets, Clock: s.clock, Now: s.now,
		StateRecords: o.Transactions.StateRecords, Manual: o.Manual, Partial: o.ReadOnly,
	})
	closeTransactions := s.closeTransactions
	s.closeTransactions = func() {
		s.shares.Close(context.Background())
		closeTransactions()
	}
}

// queuesAllowed returns ErrFeatureLevel in a cluster that may have nodes that know nothing of share state.
func queuesAllowed(c *catalog.Catalog) error {
	if m := c.Member(); m != nil && !m.Supports(quorum.LevelQueues) {
		return fmt.Errorf("%w: queues need level %d; upgrade all nodes, and then run `oncelog cluster upgrade`", ErrFeatureLevel, quorum.LevelQueues)
	}
	return nil
}

// mayCreate is queuesAllowed for the topic with the progress of queues, and nil for all others.
func mayCreate(c *catalog.Catalog, name string) error {
	if name != topic.ShareGroupState {
		return nil
	}
	return queuesAllowed(c)
}

// shareStore implements share.Store.
type shareStore struct{ store *Store }

func (s shareStore) Writable() error {
	if s.store.options.ReadOnly {
		return ErrReadOnly
	}
	if err := s.store.leads(); err != nil {
		return err
	}
	return queuesAllowed(s.store.catalog)
}

func (s shareStore) CreateStateTopic(ctx context.Context, name string) error {
	return s.store.CreateStateTopic(ctx, name)
}

func (s shareStore) Read(ctx context.Context, tp TopicPartition, offset int64, o log.ReadOptions) (*Fetched, error) {
	request := []FetchRequest{{TopicPartition: tp, Offset: offset, BytesMax: o.BytesMax}}
	results, err := s.store.Fetch(ctx, request, FetchOptions{Isolation: o.Isolation})
	if err != nil {
		return nil, err
	}
	return results[0].Fetched, results[0].Err
}

func (s shareStore) ReadNow(tp TopicPartition, offset int64, o log.ReadOptions, hold *fetcher.Hold) (*Fetched, share.Download, error) {
	s.store.fetches.Add(1)
	return s.store.tryRead(tp, offset, o, hold)
}

func (s shareStore) OffsetForTime(tp TopicPartition, ms int64) (int64, error) {
	p, err := s.store.Find(tp)
	if err != nil {
		return 0, err
	}
	found, err := p.OffsetForTime(ms, ReadUncommitted)
	return found.Offset, err
}

func (s shareStore) Append(ctx context.Context, tp TopicPartition, b batch.Batch, level Durability) error {
	_, err := s.store.Append(ctx, tp, b, AppendOptions{Durability: level, built: owner.BuiltOfAnySize()})
	return err
}
