package broker

import (
	"regexp"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/membership"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/internal/basics/txntag"
	"github.com/oncelog/oncelog/txn"
)

// describeTransactions answers DescribeTransactions.
func describeTransactions(c *call, req *kmsg.DescribeTransactionsRequest) *kmsg.DescribeTransactionsResponse {
	resp := kmsg.NewPtrDescribeTransactionsResponse()
	_, withPrepared := findTag(&req.UnknownTags, txntag.Describe)
	for _, id := range req.TransactionalIDs {
		a := kmsg.NewDescribeTransactionsResponseTransactionState()
		a.TransactionalID = id
		d, err := c.store.Transactions().Describe(c.ctx, id)
		if denied := c.access.mayTxn(kmsg.ACLOperationDescribe, id); denied != nil {
			err = denied
		}
		if a.ErrorCode = refusal.CodeOf(err); err == nil {
			d.Partitions = slices.DeleteFunc(d.Partitions,
				func(tp oncelog.TopicPartition) bool { return !c.access.seesTopic(tp.Topic) })
			describeTransaction(&a, &d)
			if withPrepared {
				describePrepared(&a, &d)
			}
		}
		if !c.memory.affords(&a) {
			break
		}
		resp.TransactionStates = append(resp.TransactionStates, a)
	}
	return resp
}

func describeTransaction(a *kmsg.DescribeTransactionsResponseTransactionState, d *txn.Description) {
	a.State, a.ProducerID, a.ProducerEpoch = d.State.String(), d.Producer.ID, d.Producer.Epoch
	a.TimeoutMillis, a.StartTimestamp = int32(d.Timeout.Milliseconds()), -1
	if !d.Start.IsZero() {
		a.StartTimestamp = d.Start.UnixMilli()
	}
	topics := map[string]int{} // positions in a.Topics
	for _, tp := range d.Partitions {
		i, known := topics[tp.Topic]
		if !known {
			i = len(a.Topics)
			topics[tp.Topic] = i
			t := kmsg.NewDescribeTransactionsResponseTransactionStateTopic()
			t.Topic = tp.Topic
			a.Topics = append(a.Topics, t)
		}
		a.Topics[i].Partitions = append(a.Topics[i].Partitions, tp.Index)
	}
}

// listTransactions answers ListTransactions.
func listTransactions(c *call, req *kmsg.ListTransactionsRequest) *kmsg.ListTransactionsResponse {
	resp := kmsg.NewPtrListTransactionsResponse()
	f := txn.Filter{ProducerIDs: req.ProducerIDFilters, Longer: time.Duration(max(req.DurationFilterMillis, 0)) * time.Millisecond}
	for _, name := range req.StateFilters {
		if s, known := txn.ParseState(name); known {
			f.States = append(f.States, s)
		} else {
			resp.UnknownStateFilters = append(resp.UnknownStateFilters, name)
		}
	}
	if len(resp.UnknownStateFilters) > 0 && len(f.States) == 0 {
		return resp
	}
	if pattern := textOf(req.TransactionalIDPattern); pattern != "" {
		err := membership.CheckRegex(pattern)
		if err == nil {
			f.Pattern, err = regexp.Compile(pattern)
		}
		if err != nil {
			resp.ErrorCode, resp.UnknownStateFilters = errorcode.InvalidRegularExpression, nil
			return resp
		}
	}
	if !c.endpoints().coordinates() {
		return resp
	}
	for d := range c.store.Transactions().All(f) {
		if !c.access.can(kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeTransactionalId, d.TransactionalID) {
			continue
		}
		a := kmsg.NewListTransactionsResponseTransactionState()
		a.TransactionalID, a.ProducerID, a.TransactionState = d.TransactionalID, d.Producer.ID, d.State.String()
		resp.TransactionStates = append(resp.TransactionStates, a)
	}
	return resp
}
