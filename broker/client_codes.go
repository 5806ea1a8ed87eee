package broker

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/log"
)

// A client handles only some codes in the response of an API, and gives up after the others. The
// next functions return the code after which it does the right thing.

// fetchStorageError is the first version of Fetch in which clients know StorageError.
const fetchStorageError = 6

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
	return errorcode.For(errorcode.Request{Key: kmsg.Produce.Int16(), Version: version}, writeCode(err))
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
	return errorcode.For(errorcode.Request{Key: kmsg.Fetch.Int16(), Version: version}, code)
}

// transactionCode returns the code for an error of the transaction coordinator.
func transactionCode(err error, key kmsg.Key, version int16) int16 {
	return errorcode.For(errorcode.Request{Key: key.Int16(), Version: version}, writeCode(err))
}
