package errorcode_test

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/errorcode"
)

// TestFor checks each replacement in the last version that needs it, and in the next one. The keys and codes are
// those of a client library.
func TestFor(t *testing.T) {
	for _, c := range []struct {
		key          kmsg.Key
		version      int16
		code         *kerr.Error
		want, inNext *kerr.Error
	}{
		{kmsg.Produce, 3, kerr.KafkaStorageError, kerr.NotLeaderForPartition, kerr.KafkaStorageError},
		{kmsg.Produce, 10, kerr.TransactionAbortable, kerr.InvalidTxnState, kerr.TransactionAbortable},
		{kmsg.Produce, 11, kerr.ConcurrentTransactions, kerr.NotEnoughReplicas, kerr.ConcurrentTransactions},
		{kmsg.Produce, 12, kerr.CoordinatorNotAvailable, kerr.NotEnoughReplicas, kerr.NotEnoughReplicas},
		{kmsg.Produce, 12, kerr.ProducerFenced, kerr.InvalidProducerEpoch, kerr.InvalidProducerEpoch},
		{kmsg.Fetch, 5, kerr.RequestTimedOut, kerr.NotLeaderForPartition, kerr.KafkaStorageError},
		{kmsg.InitProducerID, 3, kerr.ProducerFenced, kerr.InvalidProducerEpoch, kerr.ProducerFenced},
		{kmsg.InitProducerID, 4, kerr.TransactionAbortable, kerr.InvalidTxnState, kerr.TransactionAbortable},
		{kmsg.AddPartitionsToTxn, 1, kerr.ProducerFenced, kerr.InvalidProducerEpoch, kerr.ProducerFenced},
		{kmsg.AddOffsetsToTxn, 3, kerr.TransactionAbortable, kerr.InvalidTxnState, kerr.TransactionAbortable},
		{kmsg.EndTxn, 1, kerr.ProducerFenced, kerr.InvalidProducerEpoch, kerr.ProducerFenced},
		{kmsg.EndTxn, 4, kerr.KafkaStorageError, kerr.CoordinatorNotAvailable, kerr.CoordinatorNotAvailable},
		{kmsg.Metadata, 0, kerr.RequestTimedOut, kerr.RequestTimedOut, kerr.RequestTimedOut},
	} {
		for i, want := range []*kerr.Error{c.want, c.inNext} {
			r := errorcode.Request{Key: c.key.Int16(), Version: c.version + int16(i)}
			if got := errorcode.For(r, c.code.Code); got != want.Code {
				t.Errorf("%s in version %d of %s becomes %d, want %s", c.code.Message, r.Version, c.key.Name(), got, want.Message)
			}
		}
	}
}
