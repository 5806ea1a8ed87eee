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
