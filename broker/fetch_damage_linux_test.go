package broker

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/internal/test/sample"
)

// A bit flips in a batch that was sent before: one that is copied, one that is mapped, and one that
// goes from its file to the socket. A cluster answers with a code after which clients try again.
func TestFetch_DamagedBatchIsNotSent(t *testing.T) {
	sample.Slow(t)
	aloneAndInCluster(t, func(t *testing.T, b *Broker, dir string) {
		sizes := []int{100, 100_000, 2 * sendFileMin}
		if err := b.Store().CreateTopic(t.Context(), "orders", oncelog.TopicConfig{Partitions: len(sizes)}); err != nil {
			t.Fatal(err)
		}
		p, req := newPipeline(t, b), fetchOrders(len(sizes), 0)
		var stored [][]byte
		for i, size := range sizes {
			stored = append(stored, noiseIn(t, b, i, size))
			req.Topics[0].Partitions[i].PartitionMaxBytes = int32(len(stored[i]))
			checkpointed(t, b, i)
		}
		for i, got := range roundTrip[*kmsg.FetchResponse](p, req).Topics[0].Partitions {
			if !bytes.Equal(got.RecordBatches, stored[i]) {
				t.Fatalf("partition %d has other records", i)
			}
			f, err := os.OpenFile(filepath.Join(dir, fmt.Sprint("orders-", i), "00000000000000000000.log"), os.O_RDWR, 0)
			if err != nil {
				t.Fatal(err)
			}
			_, err = f.WriteAt([]byte{stored[i][90] ^ 1}, 90)
			if err := errors.Join(err, f.Close()); err != nil {
				t.Fatal(err)
			}
		}
		want := errorcode.CorruptMessage
		if b.cluster != nil {
			want = errorcode.StorageError
		}
		for i, got := range roundTrip[*kmsg.FetchResponse](p, req).Topics[0].Partitions {
			if got.ErrorCode != want || len(got.RecordBatches) > 0 {
				t.Errorf("partition %d has %d bytes and code %d, want none and %d", i, len(got.RecordBatches), got.ErrorCode, want)
			}
		}
	})
}
