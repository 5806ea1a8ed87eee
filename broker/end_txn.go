package broker

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/internal/basics/txntag"
	"github.com/oncelog/oncelog/txn"
)

// endTxnRaises is the first version of EndTxn after which the epoch of the producer rises.
const endTxnRaises = 5

// endTxn answers EndTxn, which commits or aborts a transaction. The client gets the response when
// the decision is durable. Consumers usually see the outcome by then; if a partition takes no
// marker now, the coordinator goes on, and the next transaction has to wait.
func endTxn(c *call, req *kmsg.EndTxnRequest) *kmsg.EndTxnResponse {
	resp := kmsg.NewPtrEndTxnResponse()
	if prepared, forced := findTag(&req.UnknownTags, txntag.Force); forced {
		resp.ErrorCode = transactionCode(c.forceOutcome(req, prepared), kmsg.EndTxn, req.Version)
		return resp
	}
	if err := c.access.mayTxn(kmsg.ACLOperationWrite, req.TransactionalID); err != nil {
		resp.ErrorCode = refusal.CodeOf(err)
		return resp
	}
	next, err := c.store.Transactions().End(c.ctx, req.TransactionalID, batch.Producer{ID: req.ProducerID, Epoch: req.ProducerEpoch},
		txn.EndOptions{Commit: req.Commit, TV2: req.Version >= endTxnRaises, Async: true})
	if resp.ErrorCode = transactionCode(err, kmsg.EndTxn, req.Version); err != nil {
		return resp
	}
	c.conn.effects().decided(c.ctx, c.store, req.TransactionalID)
	if req.Version >= endTxnRaises {
		resp.ProducerID, resp.ProducerEpoch = next.ID, next.Epoch
	}
	return resp
}
