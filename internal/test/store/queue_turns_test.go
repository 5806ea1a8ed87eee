package store

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/tier/membucket"
)

// TestQueue_ShortTurns: every partition with a backlog is served soon, however long the jobs take.
func TestQueue_ShortTurns(t *testing.T) {
	for job, within := range map[time.Duration]int{0: 400, 5 * time.Millisecond: 15, time.Second: 3} {
		synctest.Test(t, func(t *testing.T) {
			s := newStore(t, 3, oncelog.Options{})
			for i := range 30 {
				mustAppend(t, s, partition(i%3), slices.Repeat([]string{"job"}, 50)...)
			}
			q, served := newQueue(t, s, oncelog.QueueOptions{}), map[int32]int{}
			for range within {
				served[must(q.Receive(t.Context())).Index]++
				time.Sleep(job)
			}
			if len(served) != 3 {
				t.Errorf("with jobs of %v, the partitions got these deliveries: %v", job, served)
			}
		})
	}
}

// backlogStore returns a store with the smallest cache and a bucket with a latency of 30 ms. The topic "t" has
// segments of four records of 16 KiB in its first partitions, which are only in the bucket. Its last one is empty.
func backlogStore(t testing.TB, partitions, segments int) (s *oncelog.Store, downloaded func() int64) {
	b := membucket.New()
	s = must(oncelog.Open("data", oncelog.Options{FS: oncelog.NewMemFS(),
		Tier: oncelog.TierOptions{Bucket: b, Interval: 1000 * time.Hour, RestorePointInterval: -1, CacheBytes: 8 << 20}}))
	t.Cleanup(func() { s.Close(context.Background()) })
	check(s.CreateTopic(t.Context(), "t", oncelog.TopicConfig{Partitions: partitions + 1, Cleanup: oncelog.CleanupDelete,
		SegmentBytes: 65 << 10, Tiered: true, LocalRetentionBytes: 1}))
	values := slices.Repeat([]string{strings.Repeat("x", 16<<10)}, 4)
	for i := range partitions {
		for range segments {
			mustAppend(t, s, partition(i), values...)
		}
		mustAppend(t, s, partition(i), values[0][:2<<10]) // it begins the segment that stays on the disk
	}
	check(s.SyncTier(t.Context()))
	if start := must(s.Find(partition(0))).Tier().LocalStart; start != int64(4*segments) {
		t.Fatalf("the disk has the offsets from %d on", start)
	}
	b.SetFaults(func(membucket.Request) membucket.Fault { return membucket.Fault{Delay: 30 * time.Millisecond} })
	before := b.Counts().BytesGot
	return s, func() int64 { return b.Counts().BytesGot - before }
}

// TestQueue_BucketBesideLocalBacklog: a download is still there when a worker returns from a long job.
func TestQueue_BucketBesideLocalBacklog(t *testing.T) {
	sample.Slow(t)
	for _, job := range []time.Duration{40 * time.Millisecond, 2 * time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			s, downloaded := backlogStore(t, 1, 2)
			mustAppend(t, s, partition(1), slices.Repeat([]string{"local"}, 1000)...)
			q, remote := newQueue(t, s, oncelog.QueueOptions{LockTimeout: time.Hour}), 0
			for range 25 {
				d := must(q.Receive(t.Context()))
				time.Sleep(job)
				if check(q.Accept(t.Context(), d)); d.Index == 0 {
					remote++
				}
			}
			if got := downloaded(); remote != 9 || got > 3*64<<10 {
				t.Errorf("with jobs of %v, %d of 9 records were delivered after downloads of %d bytes", job, remote, got)
			}
		})
	}
}

// TestQueue_BacklogLargerThanCache: all records arrive, and the backlog is downloaded about once.
func TestQueue_BacklogLargerThanCache(t *testing.T) {
	sample.Slow(t)
	const partitions, segments = 120, 2
	for _, job := range []time.Duration{0, 500 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			s, downloaded := backlogStore(t, partitions, segments)
			q, next := newQueue(t, s, oncelog.QueueOptions{}), map[int32]int64{}
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			for range partitions * (4*segments + 1) {
				d := must(q.Receive(ctx))
				time.Sleep(job)
				if check(q.Accept(ctx, d)); d.Offset != next[d.Index] {
					t.Fatalf("partition %d delivers offset %d, want %d", d.Index, d.Offset, next[d.Index])
				}
				next[d.Index]++
			}
			if got, backlog := downloaded(), int64(partitions*segments*64<<10); got > backlog*5/4 {
				t.Errorf("with jobs of %v, %d bytes were downloaded for a backlog of %d", job, got, backlog)
			}
		})
	}
}
