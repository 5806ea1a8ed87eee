package broker

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/test/sample"
)

// awaitCheckpoint waits until the batch at an offset of a partition of "orders" may be sent from its file.
func awaitCheckpoint(t *testing.T, b *Broker, partition int, offset int64) {
	t.Helper()
	asked := []oncelog.FetchRequest{{TopicPartition: oncelog.TopicPartition{Topic: "orders", Index: int32(partition)}, Offset: offset}}
	until(t, "a checkpoint covers the batch", func() bool {
		results, err := b.Store().Fetch(t.Context(), asked, oncelog.FetchOptions{InPlace: true})
		if err != nil {
			t.Fatal(err)
		}
		defer results[0].Close()
		return results[0].CanSendFile()
	})
}

// checkpointBytes makes a checkpoint due in aloneAndInCluster.
const checkpointBytes = 1_000_000

// checkpointed appends a second batch to a partition, and waits for the checkpoint that it causes.
func checkpointed(t *testing.T, b *Broker, partition int) {
	t.Helper()
	noiseIn(t, b, partition, checkpointBytes)
	awaitCheckpoint(t, b, partition, 1)
}

// aloneAndInCluster runs a test with a broker of each kind on the disk. It has no topic.
func aloneAndInCluster(t *testing.T, test func(t *testing.T, b *Broker, dir string)) {
	o := Options{Store: oncelog.Options{CheckpointInterval: time.Hour, CheckpointBytes: checkpointBytes}}
	t.Run("alone", func(t *testing.T) {
		dir := t.TempDir()
		b, err := Start(dir, o)
		if err != nil {
			t.Fatal(err)
		}
		closeAtCleanup(t, b)
		test(t, b, dir)
	})
	t.Run("cluster", func(t *testing.T) {
		b, dir := clusterOfOne(t, o)
		test(t, b, dir)
	})
}

// noiseIn appends a batch with so many random bytes to a partition of "orders", and returns it as
// it is stored.
func noiseIn(t *testing.T, b *Broker, partition int, size int) []byte {
	t.Helper()
	value, tp := make([]byte, size), oncelog.TopicPartition{Topic: "orders", Index: int32(partition)}
	for i := range value {
		value[i] = byte(1 + rand.N(255))
	}
	var w batch.Builder
	w.Reset(nil, batch.Plain)
	w.Add(1, nil, value)
	one, err := w.Finish()
	if err != nil {
		t.Fatal(err)
	}
	at, err := b.Store().Append(t.Context(), tp, one, oncelog.AppendOptions{})
	if err != nil {
		t.Fatal(err)
	}
	stored, err := b.Store().Fetch(t.Context(), []oncelog.FetchRequest{{TopicPartition: tp, Offset: at.BaseOffset}}, oncelog.FetchOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer stored[0].Close()
	return slices.Clone(stored[0].Bytes())
}

// TestFetch_PartitionsOfEverySize mixes records that are copied, written from memory and sent from
// their file, in versions that end with records and with tags.
func TestFetch_PartitionsOfEverySize(t *testing.T) {
	sample.Slow(t)
	aloneAndInCluster(t, func(t *testing.T, b *Broker, _ string) {
		sizes := []int{sendFileMin, 10, copiedMax, 900_000, 300_000, 50_000, 0, 400_000, 250_000}
		const late = 7 // this partition has no checkpoint
		if err := b.Store().CreateTopic(t.Context(), "orders", oncelog.TopicConfig{Partitions: len(sizes)}); err != nil {
			t.Fatal(err)
		}
		want := make([][]byte, len(sizes))
		for i, size := range sizes {
			if size > 0 {
				want[i] = noiseIn(t, b, i, size)
			}
			if size > copiedMax && i != late {
				checkpointed(t, b, i)
			}
		}
		p, records := newPipeline(t, b), 0
		for _, version := range []int16{4, 11, 12} {
			for n := 1; n <= len(sizes); n++ {
				req := fetchOrders(n, 0)
				req.Version = version
				for i := range n {
					req.Topics[0].Partitions[i].PartitionMaxBytes = int32(len(want[i]))
				}
				got := roundTrip[*kmsg.FetchResponse](p, req).Topics[0].Partitions
				records += len(bytes.Join(want[:n], nil))
				if !slices.EqualFunc(got, want[:n], func(a kmsg.FetchResponseTopicPartition, b []byte) bool { return bytes.Equal(a.RecordBatches, b) }) {
					t.Errorf("version %d, %d partitions: other records have arrived", version, n)
				}
			}
		}
		until(t, "the records count as sent", func() bool { return b.Metrics().SentBytes > int64(records) })
	})
}

// TestFetch_FromTheFileOnlyBelowTheRecoveryPoint changes a byte of a segment while the response lies
// in the client's socket. The client sees that only if nothing has copied the byte.
func TestFetch_FromTheFileOnlyBelowTheRecoveryPoint(t *testing.T) {
	sample.Slow(t)
	aloneAndInCluster(t, func(t *testing.T, b *Broker, dir string) {
		if err := b.Store().CreateTopic(t.Context(), "orders", oncelog.TopicConfig{}); err != nil {
			t.Fatal(err)
		}
		const pos = 1000
		want, p := noiseIn(t, b, 0, 500_000), newPipeline(t, b)
		f, err := os.OpenFile(filepath.Join(dir, "orders-0", "00000000000000000000.log"), os.O_RDWR, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		for _, settled := range []bool{false, true} {
			if settled {
				checkpointed(t, b, 0)
			}
			req := fetchOrders(1, 0)
			p.post(req)
			arrived := newUnread(socketOf(p.Conn))
			until(t, "the byte has arrived", func() bool { return arrived.atLeast() > 2*pos })
			_, changeErr := f.WriteAt([]byte{0}, pos)
			got := responseTo[*kmsg.FetchResponse](p, req).Topics[0].Partitions[0].RecordBatches
			if _, err := f.WriteAt(want[pos:pos+1], pos); errors.Join(changeErr, err) != nil {
				t.Fatal(changeErr, err)
			}
			if len(got) != len(want) || (got[pos] == 0) != settled {
				t.Errorf("below the point: %t; got %d bytes, unchanged: %t", settled, len(got), bytes.Equal(got, want))
			}
		}
	})
}
