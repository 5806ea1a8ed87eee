package broker

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/log"
)

// A client handles only some codes in the response of an API, and gives up after the others. The
// functions here return the code after which it does the right thing.

// First versions in which clients know a code.
const (
	produceStorageError = 4
	fetchStorageError   = 6
)

// writeCode returns the code of an error of a write. Damage in the store is no fault of what the
// client has sent, though its error wraps that of a batch.
func writeCode(err error) int16 {
	if errors.Is(err, log.ErrCorrupt) {
		return errorcode.StorageError
	}
	return refusal.CodeOf(err)
}

// produceCode returns the code of a refused batch.
func produceCode(err error, version int16) int16 {
	// Also an error of the coordinator has the code of an error of the partition here.
	switch code := errorcode.Older(writeCode(err)); {
	case code == errorcode.StorageError && version < produceStorageError:
		return errorcode.NotLeaderOrFollower
	case code == errorcode.CoordinatorNotAvailable, code == errorcode.ConcurrentTransactions && version < produceEnlists:
		return errorcode.NotEnoughReplicas // as Kafka: all producers repeat the batch after it
	case code == errorcode.TransactionAbortable && version < produceAbortable:
		return errorcode.InvalidTxnState
	default:
		return code
	}
}

// readCode returns the code of an error of a read. A cluster repairs damage and lets another node
// lead meanwhile, so its clients get a code after which they try again.
func (r *role) readCode(err error) int16 {
	if r.cluster != nil && errors.Is(err, log.ErrCorrupt) {
		return errorcode.StorageError
	}
	return refusal.CodeOf(err)
}

// fetchCode adapts the code of a partition that cannot be read to a version of Fetch.
func fetchCode(code, version int16) int16 {
	if code == errorcode.RequestTimedOut || code == errorcode.CoordinatorNotAvailable {
		code = errorcode.StorageError // the Java consumer fails after a code that it does not expect
	}
	if code == errorcode.StorageError && version < fetchStorageError {
		return errorcode.NotLeaderOrFollower
	}
	return code
}

// transactionCodes has the first versions in which the clients of an API know ProducerFenced and
// TransactionAbortable. Clients send AddPartitionsToTxn up to version 3 only, and abort after a
// code that they do not know.
var transactionCodes = map[kmsg.Key]struct{ fenced, abortable int16 }{
	kmsg.InitProducerID:     {4, 5},
	kmsg.AddPartitionsToTxn: {2, 0},
	kmsg.AddOffsetsToTxn:    {2, 4},
	kmsg.EndTxn:             {2, 4},
}

// transactionCode returns the code for an error of the transaction coordinator.
func transactionCode(err error, key kmsg.Key, version int16) int16 {
	switch code := writeCode(err); {
	case code == errorcode.StorageError, code == errorcode.RequestTimedOut:
		return errorcode.CoordinatorNotAvailable // producers repeat the request; these two are fatal for some
	case code == errorcode.ProducerFenced && version < transactionCodes[key].fenced:
		return errorcode.InvalidProducerEpoch
	case code == errorcode.TransactionAbortable && version < transactionCodes[key].abortable:
		return errorcode.InvalidTxnState
	default:
		return code
	}
}
