package broker

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/batch"
)

// TestListOffsets_ReservesWhatItNeeds: a search of small batches goes on while another request overdraws the account.
// One that decompresses a large batch waits for that memory, and then finds its record.
func TestListOffsets_ReservesWhatItNeeds(t *testing.T) {
	b := withOrders(t, Options{RequestBytesMax: mib, MemoryMax: 24 * mib}, 2)
	p := newPipeline(t, b)
	zstd := compressed(batch.CodecZstd)
	roundTrip[kmsg.Response](p, produceOrders(zeros(t, zstd, 1000), zeros(t, zstd, 40*mib)))
	for _, timestamp := range []int64{0, greatest} {
		debtor := b.account.Claim(0)
		if err := debtor.Take(t.Context(), 2*b.account.Max()); err != nil {
			t.Fatal(err)
		}
		search := offsetOfOrders(timestamp)
		small := roundTrip[*kmsg.ListOffsetsResponse](p, search)
		search.Topics[0].Partitions[0].Partition = 1
		p.post(search)
		until(t, "the search of the large batch waits", b.account.Scarce)
		debtor.Close()
		for _, resp := range []*kmsg.ListOffsetsResponse{small, responseTo[*kmsg.ListOffsetsResponse](p, search)} {
			if a := resp.Topics[0].Partitions[0]; a.ErrorCode != 0 || a.Offset != 0 {
				t.Errorf("timestamp %d: partition %d has the offset %d and the code %d", timestamp, a.Partition, a.Offset, a.ErrorCode)
			}
		}
	}
}
