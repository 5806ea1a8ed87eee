package consume

import (
	"context"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/oncelog/oncelog/broker/brokertest"
)

// slowPoll delays the return of a poll that has taken a record, as a busy machine may.
type slowPoll struct{}

func (slowPoll) OnFetchRecordUnbuffered(*kgo.Record, bool) { time.Sleep(50 * time.Millisecond) }

// Successive members take one, two and three records. Each record is delivered once, to the member that wants it.
func TestShareFeed_FetchesNothingBeyondTheLimit(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	b := brokertest.Start(t, "jobs")
	plain, err := kgo.NewClient(kgo.SeedBrokers(b.Addr()), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	must(err)
	defer plain.Close()
	for range 10 {
		must(plain.ProduceSync(ctx, &kgo.Record{Topic: "jobs"}).FirstErr())
	}
	var starts kadm.Offsets
	starts.AddOffset("jobs", 0, 0, -1)
	_, err = kadm.NewClient(plain).AlterShareGroupOffsets(ctx, "workers", starts)
	must(err)

	var want int64
	for limit := int64(1); limit <= 3; limit++ {
		feed := newShareFeed(limit)
		member, err := kgo.NewClient(append(feed.options(), kgo.SeedBrokers(b.Addr()), kgo.ShareGroup("workers"),
			kgo.ConsumeTopics("jobs"), kgo.FetchMaxWait(shareWait), kgo.WithHooks(slowPoll{}))...)
		must(err)
		defer member.Close()
		for end := want + limit; want < end; {
			records, failures := feed.next(ctx, member)
			if len(failures) > 0 || ctx.Err() != nil {
				t.Fatalf("waiting for offset %d: %v, %v", want, failures, ctx.Err())
			}
			for _, r := range records {
				if r.Offset != want || r.DeliveryCount() != 1 {
					t.Errorf("got delivery %d of offset %d, want the first of offset %d", r.DeliveryCount(), r.Offset, want)
				}
				r.Ack(kgo.AckAccept)
				want++
			}
			must(member.FlushAcks(ctx))
		}
		member.Close()
	}
}
