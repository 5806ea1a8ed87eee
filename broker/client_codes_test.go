package broker

import (
	"context"
	"fmt"
	"io/fs"
	"reflect"
	"slices"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/txn"
)

// TestCodes_Failures: after every failure of the store, clients of every version repeat the request.
func TestCodes_Failures(t *testing.T) {
	failures := []error{log.ErrNoSpace, log.ErrLatched, log.ErrClosed, log.ErrReadOnly, log.ErrOutcomeUnknown, context.Canceled,
		&fs.PathError{Op: "read", Path: "0.log", Err: syscall.EIO}, syscall.EMFILE, txn.ErrUnavailable}
	for _, err := range failures {
		check := func(key kmsg.Key, version, code int16, want ...int16) {
			if !slices.Contains(want, code) {
				t.Errorf("%s version %d after %q: code %d, want one of %v", key.Name(), version, err, code, want)
			}
		}
		check(kmsg.Produce, 3, produceCode(err, 3), 6, 7, 19)
		check(kmsg.Produce, 4, produceCode(err, 4), 56, 7, 19)
		check(kmsg.Fetch, 5, fetchCode(refusal.CodeOf(err), 5), 6)
		check(kmsg.Fetch, 6, fetchCode(refusal.CodeOf(err), 6), 56)
		for _, key := range []kmsg.Key{kmsg.InitProducerID, kmsg.AddPartitionsToTxn, kmsg.AddOffsetsToTxn, kmsg.EndTxn} {
			check(key, 0, transactionCode(err, key, 0), 15)
			check(key, 3, transactionCode(fmt.Errorf("%w: %w", txn.ErrUnavailable, err), key, 3), 15)
		}
	}
}

func TestCodes_Versions(t *testing.T) {
	for i, c := range []struct{ got, want int16 }{
		{produceCode(txn.ErrConcurrent, 11), 19},
		{produceCode(txn.ErrConcurrent, 12), 51},
		{produceCode(txn.ErrNotInTransaction, 10), 48},
		{produceCode(txn.ErrNotInTransaction, 11), 120},
		{produceCode(txn.ErrProducerFenced, 13), 47},
		{produceCode(batch.ErrDecompressedTooLarge, 3), 10},
		{produceCode(batch.ErrCorrupt, 9), 2},
		{produceCode(&log.CorruptionError{Err: batch.ErrCorrupt}, 9), 56},
		{transactionCode(txn.ErrProducerFenced, kmsg.InitProducerID, 3), 47},
		{transactionCode(txn.ErrProducerFenced, kmsg.InitProducerID, 4), 90},
		{transactionCode(txn.ErrProducerFenced, kmsg.EndTxn, 1), 47},
		{transactionCode(txn.ErrProducerFenced, kmsg.EndTxn, 2), 90},
	} {
		if c.got != c.want {
			t.Errorf("row %d: got %d, want %d", i, c.got, c.want)
		}
	}
}

// TestCodes_ClosedStore: the handlers use these codes.
func TestCodes_ClosedStore(t *testing.T) {
	store, err := oncelog.Open("data", oncelog.Options{FS: oncelog.NewMemFS()})
	if err == nil {
		err = store.CreateTopic(t.Context(), "orders", oncelog.TopicConfig{Partitions: 1})
	}
	if err != nil {
		t.Fatal(err)
	}
	b, err := New(store, Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { b.Close(t.Context()) })
	p := newPipeline(t, b)
	producer := p.newProducer("billing")
	if err := store.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	produce, fetch := produceOrders(zeros(t, batch.Plain, 1)), fetchOrders(1, 0)
	produce.Version, fetch.Version = 3, 5
	for req, want := range map[kmsg.Request]int16{
		produce: 6, produceOrders(zeros(t, batch.Plain, 1)): 56, fetch: 6, fetchOrders(1, 0): 56, offsetOfOrders(latest): 56,
		initProducer("billing"): 15, &kmsg.InitProducerIDRequest{ProducerID: -1, ProducerEpoch: -1}: 14, addOrders("billing", producer, 1): 15,
		&kmsg.AddOffsetsToTxnRequest{TransactionalID: "billing", ProducerID: producer.ID, Group: "g"}: 15,
		&kmsg.EndTxnRequest{TransactionalID: "billing", ProducerID: producer.ID}:                      15,
	} {
		if codes, _ := found(reflect.ValueOf(roundTrip[kmsg.Response](p, req)).Elem()); !slices.Contains(codes, want) {
			t.Errorf("%s version %d: codes %v, want %d", kmsg.NameForKey(req.Key()), req.GetVersion(), codes, want)
		}
	}
}
