package consume

import (
	"context"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"
)

// shareFeed takes records from a member of a share group, and keeps the member from fetching beyond a limit.
// Every fetch counts as a delivery, so a record that is fetched and not printed would lose one of its attempts.
//
// Even without prefetching, franz-go may start its next fetch while a poll that took records is still
// returning. It starts none while records wait in its buffer. The feed therefore learns of records from a
// hook, and no poll takes the last one from the buffer.
type shareFeed struct {
	complete context.Context // ends when the last record has arrived
	finish   context.CancelFunc
	polling  sync.Mutex // is held during a poll

	mu      sync.Mutex
	left    int64 // how many more records are wanted; negative: no limit
	arrived []*kgo.Record
}

// newShareFeed returns a feed of at most limit records, or of all records if limit is 0.
func newShareFeed(limit int64) *shareFeed {
	f := &shareFeed{left: limit}
	if limit == 0 {
		f.left = -1
	}
	f.complete, f.finish = context.WithCancel(context.Background())
	return f
}

// options returns the options that the member needs.
func (f *shareFeed) options() []kgo.Opt {
	options := []kgo.Opt{kgo.ShareMaxRecordsStrict(), kgo.WithHooks(f)}
	if f.left > 0 { // The size of a fetch cannot change as the limit comes near.
		options = append(options, kgo.ShareMaxRecords(1))
	}
	return options
}

// OnFetchRecordBuffered takes a record before a poll can see it.
func (f *shareFeed) OnFetchRecordBuffered(r *kgo.Record) {
	f.mu.Lock()
	last := f.left == 1
	if f.left != 0 {
		f.arrived = append(f.arrived, r)
	}
	if f.left > 0 {
		f.left--
	}
	f.mu.Unlock()
	if last {
		f.finish()
		f.polling.Lock() // waits for the poll that has just been ended
		defer f.polling.Unlock()
	}
}

// next waits for records until ctx ends, and returns them with the errors of the member. The caller must
// acknowledge the records before it calls next again, which would accept them.
func (f *shareFeed) next(ctx context.Context, member *kgo.Client) (records []*kgo.Record, failures []kgo.FetchError) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(f.complete, cancel)()
	f.polling.Lock()
	if f.complete.Err() == nil {
		for _, e := range member.PollFetches(ctx).Errors() {
			if e.Err != ctx.Err() { // An error of the group may wrap the same value, and must be kept.
				failures = append(failures, e)
			}
		}
	}
	f.polling.Unlock()
	f.mu.Lock()
	defer f.mu.Unlock()
	records, f.arrived = f.arrived, nil
	return records, failures
}
