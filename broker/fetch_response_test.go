package broker

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/internal/test/chance"
)

// TestFetchResponse_Encode compares the encoding without copies with that of the client
// library, in every version and for random responses.
func TestFetchResponse_Encode(t *testing.T) {
	seed := chance.Source(t).Uint64()
	r := rand.New(rand.NewPCG(seed, 0))
	t.Logf("seed %d", seed)
	var buf []byte
	for range 500 {
		resp := &fetchResponse{FetchResponse: randomFetch(r)}
		for version := int16(4); version <= 17; version++ {
			resp.SetVersion(version)
			h := header{key: 1, version: version, correlation: r.Int32()}
			want := appendResponse(nil, h, &resp.FetchResponse)
			frame, kept := resp.encode(buf, h)
			if got := bytes.Join(frame, nil); !bytes.Equal(got, want) {
				t.Fatalf("version %d of %+v:\ngot  %x\nwant %x", version, resp.FetchResponse, got[:min(200, len(got))], want[:min(200, len(want))])
			}
			buf = kept
		}
	}
}

func randomFetch(r *rand.Rand) kmsg.FetchResponse {
	resp := kmsg.NewFetchResponse()
	resp.ErrorCode, resp.SessionID = int16(r.IntN(100)), r.Int32()
	for range r.IntN(4) {
		topic := kmsg.NewFetchResponseTopic()
		topic.Topic = string(slices.Repeat([]byte("t"), r.IntN(200)))
		topic.TopicID[r.IntN(16)] = byte(r.Int())
		for range r.IntN(4) {
			p := kmsg.NewFetchResponseTopicPartition()
			p.Partition, p.ErrorCode, p.HighWatermark = r.Int32(), int16(r.IntN(100)), r.Int64()
			p.LastStableOffset, p.LogStartOffset = r.Int64(), r.Int64()
			if r.IntN(2) == 0 {
				p.AbortedTransactions = make([]kmsg.FetchResponseTopicPartitionAbortedTransaction, r.IntN(200))
			}
			for i := range p.AbortedTransactions {
				p.AbortedTransactions[i].ProducerID, p.AbortedTransactions[i].FirstOffset = r.Int64(), r.Int64()
			}
			p.RecordBatches = slices.Repeat([]byte{byte(r.Int())}, []int{0, 1, 127, 128, copiedMax, copiedMax + 1, 3 * copiedMax}[r.IntN(7)])
			topic.Partitions = append(topic.Partitions, p)
		}
		resp.Topics = append(resp.Topics, topic)
	}
	return resp
}
