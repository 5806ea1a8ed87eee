package broker

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
)

// TestAddToTxn_SurvivesACrash: a client that was answered goes on with its transaction after the
// broker's restart. INVALID_TXN_STATE would be fatal for it.
func TestAddToTxn_SurvivesACrash(t *testing.T) {
	for name, c := range map[string]struct {
		add, use func(*pipeline, string, batch.Producer) int16
	}{
		"partitions": {
			func(c *pipeline, id string, p batch.Producer) int16 {
				return roundTrip[*kmsg.AddPartitionsToTxnResponse](c, addOrders(id, p, 1)).Topics[0].Partitions[0].ErrorCode
			},
			func(c *pipeline, id string, p batch.Producer) int16 {
				req := numbered(c.t, p, 0, id, 1)
				req.Version = 9 // later ones add the partition themselves
				return roundTrip[*kmsg.ProduceResponse](c, req).Topics[0].Partitions[0].ErrorCode
			}},
		"offsets": {
			func(c *pipeline, id string, p batch.Producer) int16 {
				req := &kmsg.AddOffsetsToTxnRequest{Version: 3, TransactionalID: id, ProducerID: p.ID, ProducerEpoch: p.Epoch, Group: "g"}
				return roundTrip[*kmsg.AddOffsetsToTxnResponse](c, req).ErrorCode
			},
			func(c *pipeline, id string, p batch.Producer) int16 {
				req := &kmsg.TxnOffsetCommitRequest{Version: 3, TransactionalID: id, ProducerID: p.ID, ProducerEpoch: p.Epoch, Group: "g", Generation: -1,
					Topics: []kmsg.TxnOffsetCommitRequestTopic{{Topic: "orders", Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: 1}}}}}
				return roundTrip[*kmsg.TxnOffsetCommitResponse](c, req).Topics[0].Partitions[0].ErrorCode
			}},
	} {
		t.Run(name, func(t *testing.T) {
			fs := oncelog.NewMemFS()
			client := newPipeline(t, withOrders(t, Options{Store: oncelog.Options{FS: fs}}, 1))
			first := client.newProducer("first") // a partition's first use is flushed anyway
			p := client.newProducer("t")
			if codes := [...]int16{c.add(client, "first", first), c.use(client, "first", first), c.add(client, "t", p)}; codes != [3]int16{} {
				t.Fatalf("the codes are %v", codes)
			}
			for crash, left := range map[string]*oncelog.MemFS{"kill": fs.KillClone(), "power loss": fs.CrashClone(oncelog.CrashOptions{})} {
				if code := c.use(newPipeline(t, limited(t, Options{Store: oncelog.Options{FS: left}})), "t", p); code != 0 {
					t.Errorf("after a %s the write has the code %d", crash, code)
				}
			}
		})
	}
}

// Kafka lets a client begin at sequence 0 after it has ended a transaction of version 2 with an older EndTxn. The
// partition takes that batch for a retry. Only the library's Append refuses it.
func TestProduce_AfterEndOfVersion1(t *testing.T) {
	client := newPipeline(t, withOrders(t, Options{}, 1))
	p := client.newProducer("t")
	for range 2 {
		req := numbered(t, p, 0, "t", 1)
		req.Version = produceEnlists
		if got := roundTrip[*kmsg.ProduceResponse](client, req).Topics[0].Partitions[0]; got.ErrorCode != 0 || got.BaseOffset != 0 {
			t.Fatalf("the batch gets the code %d and the offset %d", got.ErrorCode, got.BaseOffset)
		}
		end := &kmsg.EndTxnRequest{Version: 4, TransactionalID: "t", ProducerID: p.ID, ProducerEpoch: p.Epoch, Commit: true}
		if code := roundTrip[*kmsg.EndTxnResponse](client, end).ErrorCode; code != 0 {
			t.Fatalf("the commit gets the code %d", code)
		}
	}
}
