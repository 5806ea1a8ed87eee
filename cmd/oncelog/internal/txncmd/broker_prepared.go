package txncmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/basics/txntag"
	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/txn"
)

// describeAll returns the transactional ids that exist, in order.
func (s broker) describeAll(ctx context.Context, ids []string) ([]*transaction, error) {
	for {
		routed, err := s.Admin.DescribeTransactions(ctx, ids...)
		states, failed := s.describeTagged(ctx, routed)
		if failed != nil && isPassing(failed) && wait.Sleep(ctx, retryPause) == nil { // as after a change of the leader
			continue
		}
		var all []*transaction
		for _, d := range routed.Sorted() {
			if d.Err != nil && !errors.Is(d.Err, kerr.TransactionalIDNotFound) {
				err = ui.AddError(err, fmt.Errorf("transactional id %q: %w", d.TxnID, d.Err))
			}
			if t := states[d.TxnID]; t != nil {
				all = append(all, t)
			}
		}
		return all, ui.AddError(err, failed)
	}
}

// isPassing reports whether an error of a request to a coordinator may end when the client looks for it again.
func isPassing(err error) bool { return kerr.IsRetriable(err) || kgo.IsRetryableBrokerErr(err) }

// describeTagged describes ids again, with the tagged field for prepared transactions. It has to ask their
// coordinators directly, because the client library drops the field when it routes the request.
func (s broker) describeTagged(ctx context.Context, ids kadm.DescribedTransactions) (map[string]*transaction, error) {
	byCoordinator, states := map[int32][]string{}, map[string]*transaction{}
	for id, d := range ids {
		if d.Err == nil {
			byCoordinator[d.Coordinator] = append(byCoordinator[d.Coordinator], id)
		}
	}
	for node, ids := range byCoordinator {
		request := kmsg.NewPtrDescribeTransactionsRequest()
		request.TransactionalIDs = ids
		request.UnknownTags.Set(txntag.Describe, nil)
		response, err := request.RequestWith(ctx, s.Client.Broker(int(node)))
		if err != nil {
			return states, fmt.Errorf("describe the transactions of broker %d: %w", node, err)
		}
		for i := range response.TransactionStates {
			state := &response.TransactionStates[i]
			if state.ErrorCode == kerr.TransactionalIDNotFound.Code { // it has expired meanwhile
				continue
			}
			if states[state.TransactionalID], err = described(state); err != nil {
				return states, fmt.Errorf("transactional id %q: %w", state.TransactionalID, err)
			}
		}
	}
	return states, nil
}

// addPrepared sets the fields that oncelog's tagged field has. Other brokers do not send it.
func (t *transaction) addPrepared(tags *kmsg.Tags) (err error) {
	var status txntag.Status
	tags.Each(func(tag uint32, text []byte) {
		if tag == txntag.Describe {
			err = json.Unmarshal(text, &status)
		}
	})
	t.prepared, t.lastCommitted = txn.PreparedID(status.Prepared), txn.PreparedID(status.LastCommitted)
	if t.prepared != "" {
		t.preparedAt = time.UnixMilli(status.PreparedMs)
	}
	return err
}

func (s broker) force(ctx context.Context, v *verdict) (*transaction, []participant, error) {
	s.Broker.Announce()
	before, err := s.transaction(ctx, v.id)
	if err != nil {
		return nil, nil, err
	}
	// Without a prepared transaction the command may be a repetition, which the broker confirms.
	mismatch := v.check(before)
	if mismatch != nil && before.prepared != "" {
		return nil, nil, mismatch
	}
	request := kmsg.NewPtrEndTxnRequest()
	request.TransactionalID, request.Commit = v.id, v.commit
	request.ProducerID, request.ProducerEpoch = batch.None, batch.None
	request.UnknownTags.Set(txntag.Force, []byte(v.prepared))
	response, err := request.RequestWith(ctx, s.Client)
	if err == nil {
		err = kerr.ErrorForCode(response.ErrorCode)
	}
	switch {
	case mismatch != nil && (errors.Is(err, kerr.InvalidTxnState) || errors.Is(err, kerr.InvalidProducerIDMapping) ||
		errors.Is(err, kerr.InvalidRequest)):
		return nil, nil, mismatch
	case errors.Is(err, kerr.InvalidTxnState):
		return nil, nil, fmt.Errorf("the transaction of %q has ended meanwhile: see 'oncelog txn describe %s'", v.id, ui.LastArgument(v.id))
	case errors.Is(err, kerr.ClusterAuthorizationFailed), errors.Is(err, kerr.TransactionalIDAuthorizationFailed):
		return nil, nil, fmt.Errorf("the user needs alter on the cluster and write on the transactional id: %w", err)
	case err != nil:
		return nil, nil, fmt.Errorf("the transaction of %q may or may not be %s, so repeat the command: %w",
			v.id, v.outcome(), err)
	case mismatch != nil:
		s.Note("the prepared transaction %s of %q is already %s", v.prepared, v.id, v.outcome())
		return before, nil, nil
	}
	s.Note("%s", v.done())
	return s.ended(ctx, before)
}
