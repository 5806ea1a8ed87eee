package broker

import (
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/txn"
)

// initProducerID answers InitProducerId: a producer gets its identity, and its predecessor with
// the same transactional id is fenced.
func initProducerID(c *call, req *kmsg.InitProducerIDRequest) *kmsg.InitProducerIDResponse {
	resp := kmsg.NewPtrInitProducerIDResponse()
	producer, err := c.identify(req)
	if err != nil {
		producer = batch.Plain.Producer
	}
	resp.ProducerID, resp.ProducerEpoch = producer.ID, producer.Epoch
	resp.ErrorCode = transactionCode(err, kmsg.InitProducerID, req.Version)
	if resp.ErrorCode == errorcode.CoordinatorNotAvailable && req.TransactionalID == nil {
		resp.ErrorCode = errorcode.CoordinatorLoadInProgress // as Kafka: this producer has no coordinator to look for
	}
	return resp
}

func (c *call) identify(req *kmsg.InitProducerIDRequest) (batch.Producer, error) {
	if req.TransactionalID == nil {
		if err := c.access.mayProduce(); err != nil {
			return batch.Producer{}, err
		}
		if (req.ProducerID < 0) != (req.ProducerEpoch < 0) {
			return batch.Producer{}, refusal.New(errorcode.InvalidRequest, "a producer id needs an epoch")
		}
		if err := c.admitProducer(c.ctx, req); err != nil {
			return batch.Producer{}, c.noteLimit(err)
		}
		return c.store.Transactions().NewProducerID(c.ctx)
	}
	if err := c.access.mayTxn(kmsg.ACLOperationWrite, *req.TransactionalID); err != nil {
		return batch.Producer{}, err
	}
	if err := c.admitProducer(c.ctx, req); err != nil {
		return batch.Producer{}, c.noteLimit(err, "transactional_id", *req.TransactionalID)
	}
	o := txn.InitOptions{Timeout: time.Duration(req.TransactionTimeoutMillis) * time.Millisecond}
	if o.Timeout == 0 { // the default of InitOptions, and invalid in a request
		o.Timeout = -1
	}
	if req.Version >= 3 {
		o.Expected = &batch.Producer{ID: req.ProducerID, Epoch: req.ProducerEpoch}
	}
	producer, err := c.store.Transactions().InitProducerID(c.ctx, *req.TransactionalID, o)
	if aborted, ok := errors.AsType[abortingError](err); ok {
		c.audit.logChange(nil, transactionAborted, "transactional_id", *req.TransactionalID, "producer_id",
			aborted.AbortedProducer())
	}
	if errors.Is(err, txn.ErrPrepared) { // the response has only a code
		c.refusedLog.Warn(c.client.socket.RemoteAddr(), err, "transactional_id", *req.TransactionalID)
	}
	return producer, err
}

// abortingError is the error of the one InitProducerID that has aborted an ongoing transaction.
type abortingError interface {
	error
	AbortedProducer() int64
}

// initProducerIDRoute lets any node forward the request of a producer that has no coordinator.
var initProducerIDRoute routeFunc = func(req kmsg.Request) route {
	if req.(*kmsg.InitProducerIDRequest).TransactionalID == nil {
		return forProducerID
	}
	return toCoordinator
}

func refuseInitProducerID(_ *call, req *kmsg.InitProducerIDRequest, reason *refusal.Error) reply {
	resp := errorResponse(req, reason).(*kmsg.InitProducerIDResponse)
	resp.ProducerID, resp.ProducerEpoch = batch.None, batch.None
	return ready(resp)
}
