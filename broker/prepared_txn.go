package broker

import (
	"cmp"
	"encoding/json"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/internal/basics/txntag"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/txn"
)

// findTag returns the content of a tagged field that Kafka does not define.
func findTag(tags *kmsg.Tags, wanted uint32) (content []byte, found bool) {
	tags.Each(func(tag uint32, value []byte) {
		if tag == wanted {
			content, found = value, true
		}
	})
	return content, found
}

// describePrepared adds what Kafka's fields have no room for.
func describePrepared(a *kmsg.DescribeTransactionsResponseTransactionState, d *txn.Description) {
	status := txntag.Status{Prepared: string(d.Prepared), LastCommitted: string(d.LastCommitted)}
	if d.Prepared != "" {
		status.PreparedMs = d.PreparedAt.UnixMilli()
	}
	text, _ := json.Marshal(status) // no field can fail
	a.UnknownTags.Set(txntag.Describe, text)
}

// preparedIDMax bounds the prepared id in a request. Real ones are much shorter.
const preparedIDMax = 128

// forceOutcome ends a prepared transaction for an operator. That can make the log disagree with a database, so
// the right to use the transactional id is not enough.
func (c *call) forceOutcome(req *kmsg.EndTxnRequest, prepared []byte) error {
	id := req.TransactionalID
	if err := cmp.Or(c.access.mayTxn(kmsg.ACLOperationWrite, id), c.access.mayCluster(kmsg.ACLOperationAlter)); err != nil {
		return err
	}
	if req.ProducerID != batch.None || len(prepared) == 0 || len(prepared) > preparedIDMax {
		return refusal.New(errorcode.InvalidRequest, "a forced outcome needs a prepared id, and no producer id")
	}
	err := c.store.Transactions().Force(c.ctx, id, txn.PreparedID(prepared), req.Commit)
	if err == nil || errors.Is(err, log.ErrOutcomeUnknown) { // The decision may take effect after an error.
		c.audit.logChange(nil, outcomeForced, "transactional_id", id, "prepared_id", string(prepared),
			"commit", req.Commit, "confirmed", err == nil)
	}
	return err
}
