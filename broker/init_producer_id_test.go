package broker

import (
	"context"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
)

// TestInitProducerID_Prepared: a Kafka client cannot end a prepared transaction by any request, even with the
// identity of its producer, and gets a code that it does not retry.
func TestInitProducerID_Prepared(t *testing.T) {
	ctx, id, b := t.Context(), "t", withOrders(t, Options{}, 2)
	p, err := b.Store().NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: id, TwoPhase: true})
	if err == nil {
		err = p.Resolve(ctx, "")
	}
	if err != nil {
		t.Fatal(err)
	}
	err = p.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error {
		if _, err := tx.SendTo(ctx, oncelog.TopicPartition{Topic: "orders"}, oncelog.Message{}); err != nil {
			return err
		}
		if _, err := tx.Prepare(ctx); err != nil {
			return err
		}
		c, own := newPipeline(t, b), p.ID()
		init := &kmsg.InitProducerIDRequest{Version: 5, TransactionalID: &id, TransactionTimeoutMillis: 1000, ProducerID: -1, ProducerEpoch: -1}
		end := &kmsg.EndTxnRequest{Version: 5, TransactionalID: id, ProducerID: own.ID, ProducerEpoch: own.Epoch}
		markers := &kmsg.WriteTxnMarkersRequest{Version: 1, Markers: []kmsg.WriteTxnMarkersRequestMarker{{ProducerID: own.ID, ProducerEpoch: own.Epoch,
			Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: "orders", Partitions: []int32{0}}}}}}
		for api, code := range map[string]int16{
			"InitProducerId":     roundTrip[*kmsg.InitProducerIDResponse](c, init).ErrorCode,
			"AddPartitionsToTxn": roundTrip[*kmsg.AddPartitionsToTxnResponse](c, addOrders(id, own, 1)).Topics[0].Partitions[0].ErrorCode,
			"EndTxn":             roundTrip[*kmsg.EndTxnResponse](c, end).ErrorCode,
			"WriteTxnMarkers":    roundTrip[*kmsg.WriteTxnMarkersResponse](c, markers).Markers[0].Topics[0].Partitions[0].ErrorCode,
		} {
			if code != kerr.InvalidTxnState.Code {
				t.Errorf("%s has the code %d", api, code)
			}
		}
		return nil
	})
	if err != nil {
		t.Errorf("the commit afterwards: %v", err)
	}
}

// TestInitProducerID_NoVersion6: Kafka marks the version for two-phase commit as unstable.
func TestInitProducerID_NoVersion6(t *testing.T) {
	for _, api := range roundTrip[*kmsg.ApiVersionsResponse](newPipeline(t, withOrders(t, Options{}, 1)), &kmsg.ApiVersionsRequest{}).ApiKeys {
		if api.ApiKey == int16(kmsg.InitProducerID) && api.MaxVersion != 5 {
			t.Errorf("the highest version is %d", api.MaxVersion)
		}
	}
}
