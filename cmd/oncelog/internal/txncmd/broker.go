package txncmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/remote"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/topic"
	"github.com/oncelog/oncelog/txn"
)

// broker is the backend for a running broker.
type broker struct{ *remote.Session }

func described(d *kadm.DescribedTransaction) *transaction {
	t := &transaction{
		id: d.TxnID, producer: batch.Producer{ID: d.ProducerID, Epoch: d.ProducerEpoch}, state: d.State,
		start: ui.TimeOf(d.StartTimestamp), timeout: time.Duration(d.TimeoutMillis) * time.Millisecond,
	}
	d.Topics.Each(func(name string, index int32) {
		t.partitions = append(t.partitions, topic.Partition{Topic: name, Index: index})
	})
	slices.SortFunc(t.partitions, topic.Partition.Compare)
	return t
}

func (s broker) list(ctx context.Context, f txn.Filter, visit func(*transaction)) error {
	listed, err := s.Admin.ListTransactions(ctx, f.ProducerIDs, stateNames(f.States))
	ids := listed.TransactionalIDs()
	if f.Pattern != nil {
		f.Pattern.Longest()
		ids = slices.DeleteFunc(ids, func(id string) bool { return f.Pattern.FindString(id) != id })
	}
	slices.Sort(ids)
	for some := range slices.Chunk(ids, 1000) {
		all, failed := s.Admin.DescribeTransactions(ctx, some...)
		err = ui.AddError(err, failed)
		for _, d := range all.Sorted() {
			if d.Err == nil {
				visit(described(&d))
			} else if !errors.Is(d.Err, kerr.TransactionalIDNotFound) { // it has expired meanwhile
				err = ui.AddError(err, fmt.Errorf("transactional id %q: %w", d.TxnID, d.Err))
			}
		}
	}
	return err
}

// transaction returns one transactional id.
func (s broker) transaction(ctx context.Context, id string) (*kadm.DescribedTransaction, error) {
	all, err := s.Admin.DescribeTransactions(ctx, id)
	d, missing := all.On(id, nil)
	switch err = cmp.Or(err, missing, d.Err); {
	case errors.Is(err, kerr.TransactionalIDNotFound) || id == "":
		return nil, fmt.Errorf("the broker has no transactional id %q: 'oncelog txn list' shows all that it has", id)
	case err != nil:
		return nil, fmt.Errorf("transactional id %q: %w", id, err)
	}
	return &d, nil
}

// participants returns the partitions of a transaction with their extents.
func (s broker) participants(ctx context.Context, d *kadm.DescribedTransaction) (all []participant, err error) {
	e, err := s.Extents(ctx, d.Topics.Topics())
	for _, tp := range described(d).partitions {
		all = append(all, participant{Partition: tp, blocked: blocked{Extent: e.Of(tp.Topic, tp.Index)}, first: -1})
	}
	return all, err
}

func (s broker) describe(ctx context.Context, id string) (*transaction, []participant, error) {
	d, err := s.transaction(ctx, id)
	if err != nil {
		return nil, nil, err
	}
	if len(d.Topics) == 0 {
		return described(d), nil, nil
	}
	producers, producersErr := s.Admin.DescribeProducers(ctx, d.Topics)
	all, err := s.participants(ctx, d)
	for i := range all {
		p := &all[i]
		there := producers[p.Topic].Partitions[p.Index]
		if there.Err != nil && !errors.Is(there.Err, kerr.UnknownTopicOrPartition) {
			err = ui.AddError(err, fmt.Errorf("producers of %s: %w", p.Partition, there.Err))
		}
		if own, wrote := there.ActiveProducers[d.ProducerID]; wrote {
			p.first = own.CurrentTxnStartOffset
		}
		p.holdsBack = p.first >= 0 && max(p.first, p.Start) == p.Stable
		p.holdsKnown = p.Known && there.Err == nil && producersErr == nil
	}
	return described(d), all, errors.Join(producersErr, err)
}

// abort ends a transaction as a new producer with its id does, which is also how Kafka's tools do it.
func (s broker) abort(ctx context.Context, id string) (*transaction, []participant, error) {
	s.Broker.Announce()
	before, err := s.transaction(ctx, id)
	if err == nil {
		err = described(before).checkAbortable("the broker completes it", "coordinator")
	}
	if err != nil {
		return nil, nil, err
	}
	if err := s.fence(ctx, before); err != nil {
		return nil, nil, fmt.Errorf("abort the transaction of %q: %w", id, err)
	}
	s.Note("aborted the transaction of %q and fenced its producer", id)
	after, err := s.transaction(ctx, id)
	if err != nil {
		return nil, nil, err
	}
	all, err := s.participants(ctx, before)
	return described(after), all, err
}

// fence gives the id a new epoch, and returns when its transaction has ended.
func (s broker) fence(ctx context.Context, d *kadm.DescribedTransaction) error {
	request := kmsg.NewPtrInitProducerIDRequest()
	request.TransactionalID, request.TransactionTimeoutMillis = &d.TxnID, d.TimeoutMillis
	for {
		response, err := request.RequestWith(ctx, s.Client)
		if err != nil || response.ErrorCode != kerr.ConcurrentTransactions.Code {
			if err == nil {
				err = kerr.ErrorForCode(response.ErrorCode)
			}
			return err
		}
		select {
		case <-time.After(20 * time.Millisecond): // for the markers
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
