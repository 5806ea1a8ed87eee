package txncmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/client"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/remote"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/txn"
)

// broker is the backend for a running broker.
type broker struct{ *remote.Session }

func described(d *kmsg.DescribeTransactionsResponseTransactionState) (*transaction, error) {
	if err := kerr.ErrorForCode(d.ErrorCode); err != nil {
		return nil, err
	}
	t := &transaction{
		id: d.TransactionalID, producer: batch.Producer{ID: d.ProducerID, Epoch: d.ProducerEpoch}, state: d.State,
		start: ui.TimeOf(d.StartTimestamp), timeout: time.Duration(d.TimeoutMillis) * time.Millisecond,
	}
	for _, of := range d.Topics {
		for _, index := range of.Partitions {
			t.partitions = append(t.partitions, topic.Partition{Topic: of.Topic, Index: index})
		}
	}
	slices.SortFunc(t.partitions, topic.Partition.Compare)
	if err := t.addPrepared(&d.UnknownTags); err != nil {
		return nil, err
	}
	return t, nil
}

// partitionSet returns the partitions of the transaction for a request.
func (t *transaction) partitionSet() (set kadm.TopicsSet) {
	for _, tp := range t.partitions {
		set.Add(tp.Topic, tp.Index)
	}
	return set
}

func (s broker) list(ctx context.Context, f txn.Filter, visit func(*transaction)) error {
	listed, err := client.ListTransactions(ctx, s.Admin, f.ProducerIDs, stateNames(f.States))
	ids := listed.TransactionalIDs()
	if f.Pattern != nil {
		f.Pattern.Longest()
		ids = slices.DeleteFunc(ids, func(id string) bool { return f.Pattern.FindString(id) != id })
	}
	slices.Sort(ids)
	for some := range slices.Chunk(ids, 1000) {
		all, failed := s.describeAll(ctx, some)
		err = ui.AddError(err, failed)
		for _, t := range all {
			if !f.Prepared || t.prepared != "" {
				visit(t)
			}
		}
	}
	return err
}

// transaction returns one transactional id.
func (s broker) transaction(ctx context.Context, id string) (*transaction, error) {
	all, err := s.describeAll(ctx, []string{id})
	switch {
	case err == nil && len(all) == 0 || id == "":
		return nil, fmt.Errorf("the broker has no transactional id %q: 'oncelog txn list' shows all that it has", id)
	case err != nil:
		return nil, err
	}
	return all[0], nil
}

// participants returns the partitions of a transaction with their extents.
func (s broker) participants(ctx context.Context, t *transaction) (all []participant, err error) {
	e, err := s.Extents(ctx, t.partitionSet().Topics())
	for _, tp := range t.partitions {
		all = append(all, participant{Partition: tp, Extent: e.Of(tp.Topic, tp.Index), first: -1})
	}
	return all, err
}

func (s broker) describe(ctx context.Context, id string) (*transaction, []participant, error) {
	t, err := s.transaction(ctx, id)
	if err != nil {
		return nil, nil, err
	}
	if len(t.partitions) == 0 {
		return t, nil, nil
	}
	producers, producersErr := s.Admin.DescribeProducers(ctx, t.partitionSet())
	all, err := s.participants(ctx, t)
	for i := range all {
		p := &all[i]
		there := producers[p.Topic].Partitions[p.Index]
		if there.Err != nil && !errors.Is(there.Err, kerr.UnknownTopicOrPartition) {
			err = ui.AddError(err, fmt.Errorf("producers of %s: %w", p.Partition, there.Err))
		}
		if own, wrote := there.ActiveProducers[t.producer.ID]; wrote {
			p.first = own.CurrentTxnStartOffset
		}
		p.holdsBack = p.first >= 0 && max(p.first, p.Start) == p.Stable
		p.holdsKnown = p.Known && there.Err == nil && producersErr == nil
	}
	return t, all, errors.Join(producersErr, err)
}

// abort ends a transaction as a new producer with its id does, which is also how Kafka's tools do it.
func (s broker) abort(ctx context.Context, id string) (*transaction, []participant, error) {
	s.Broker.Announce()
	before, err := s.transaction(ctx, id)
	if err == nil {
		err = before.checkAbortable("the broker completes it", "coordinator")
	}
	if err != nil {
		return nil, nil, err
	}
	switch err := s.fence(ctx, before); {
	case errors.Is(err, kerr.InvalidTxnState):
		return nil, nil, fmt.Errorf("the transaction of %q was not aborted, and may have been prepared meanwhile: "+
			"see 'oncelog txn describe %s' (%s)", id, ui.LastArgument(id), kerr.InvalidTxnState.Message)
	case err != nil:
		return nil, nil, fmt.Errorf("abort the transaction of %q: %w", id, err)
	}
	s.Note("aborted the transaction of %q and fenced its producer", id)
	return s.ended(ctx, before)
}

// ended returns the new state of an id whose transaction has ended, and the partitions that it had.
func (s broker) ended(ctx context.Context, before *transaction) (*transaction, []participant, error) {
	after, err := s.transaction(ctx, before.id)
	if err != nil {
		return nil, nil, err
	}
	all, err := s.participants(ctx, before)
	return after, all, err
}

// fence gives the id a new epoch, and returns when its transaction has ended.
func (s broker) fence(ctx context.Context, t *transaction) error {
	request := kmsg.NewPtrInitProducerIDRequest()
	request.TransactionalID, request.TransactionTimeoutMillis = &t.id, int32(t.timeout.Milliseconds())
	for {
		response, err := request.RequestWith(ctx, s.Client)
		if err != nil || response.ErrorCode != kerr.ConcurrentTransactions.Code {
			if err == nil {
				err = kerr.ErrorForCode(response.ErrorCode)
			}
			return err
		}
		if err := wait.Sleep(ctx, retryPause); err != nil { // for the markers
			return err
		}
	}
}

// retryPause is the time before a request is repeated.
const retryPause = 20 * time.Millisecond
