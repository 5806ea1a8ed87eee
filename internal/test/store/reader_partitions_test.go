package store

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
)

// readingWays are the calls with which a reader can return what its partitions have now.
var readingWays = map[string]func(context.Context, *oncelog.Reader) []string{
	"Records": func(ctx context.Context, r *oncelog.Reader) (values []string) {
		for record, err := range r.Records(ctx) {
			check(err)
			values = append(values, string(record.Value))
		}
		return values
	},
	"Scan": func(ctx context.Context, r *oncelog.Reader) (values []string) {
		check(r.Scan(ctx, func(record *oncelog.Record) error {
			values = append(values, string(record.Value))
			return nil
		}))
		return values
	},
	"Poll": func(ctx context.Context, r *oncelog.Reader) (values []string) {
		for !must(r.CaughtUp()) {
			values = append(values, string(must(r.Poll(ctx, 1))[0].Value))
		}
		return values
	},
}

func openReader(t *testing.T, s *oncelog.Store, o oncelog.ReaderOptions) *oncelog.Reader {
	t.Helper()
	r := must(s.NewReader(o))
	t.Cleanup(r.Close)
	return r
}

func TestReader_FollowsNewPartitions(t *testing.T) {
	ctx := t.Context()
	for way, read := range readingWays {
		s := newStore(t, 1, oncelog.Options{})
		mustAppend(t, s, partition(0), "before the start")
		r := openReader(t, s, oncelog.ReaderOptions{Topic: "t", Start: oncelog.Latest(), Reset: oncelog.ResetEarliest})
		expect := func(want ...string) {
			t.Helper()
			if lag := must(r.Lag()); lag != int64(len(want)) {
				t.Errorf("%s: the lag is %d, want %d", way, lag, len(want))
			}
			if got := slices.Sorted(slices.Values(read(ctx, r))); !slices.Equal(got, want) {
				t.Errorf("%s: got %q, want %q", way, got, want)
			}
		}
		succeed(t, s.AddPartitions(ctx, "t", 3))
		mustAppend(t, s, partition(2), "a", "b")
		mustAppend(t, s, partition(0), "c")
		expect("a", "b", "c")

		for _, width := range []int{5, 2} {
			succeed(t, s.DeleteTopic(ctx, "t"))
			succeed(t, s.CreateTopic(ctx, "t", oncelog.TopicConfig{Partitions: width}))
			mustAppend(t, s, partition(0), "d")
			mustAppend(t, s, partition(width-1), "e")
			expect("d", "e")
			if got := len(r.Offsets()); got != width {
				t.Errorf("%s: %d offsets, want %d", way, got, width)
			}
		}
	}
}

// A reader that is waiting notices the new partition, also in another process's directory.
func TestReader_WaitsForNewPartitions(t *testing.T) {
	for _, readOnly := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			disk := oncelog.NewMemFS()
			s := newStore(t, 1, oncelog.Options{FS: disk})
			from := s
			if readOnly {
				from = must(oncelog.Open("data", oncelog.Options{FS: disk, ReadOnly: true}))
				defer from.Close(ctx)
			}
			r := openReader(t, from, oncelog.ReaderOptions{Topic: "t"})
			for index := 1; index < 3; index++ {
				polled := make(chan error)
				go func() {
					records, err := r.Poll(ctx, 10)
					if err == nil && records[0].TopicPartition != partition(index) {
						err = errors.New("the record is from " + records[0].String())
					}
					polled <- err
				}()
				synctest.Wait()
				succeed(t, s.AddPartitions(ctx, "t", index+1))
				time.Sleep(time.Second)
				mustAppend(t, s, partition(index), "new")
				succeed(t, <-polled)
			}
		})
	}
}

// A group continues at its committed offsets. Start does not apply to partitions that were added while it was away.
func TestReader_NewPartitionsOfGroup(t *testing.T) {
	ctx := t.Context()
	read := readingWays["Records"]
	s := newStore(t, 1, oncelog.Options{})
	mustAppend(t, s, partition(0), "before the start")
	o := oncelog.ReaderOptions{Topic: "t", Group: "g", Start: oncelog.Latest()}
	r := openReader(t, s, o)
	succeed(t, s.AddPartitions(ctx, "t", 2))
	mustAppend(t, s, partition(1), "done by another reader", "a")
	succeed(t, s.Groups().Commit(ctx, "g", []oncelog.OffsetCommit{oncelog.OffsetOf(partition(1), 1)}, oncelog.CommitOptions{}))
	if got := read(ctx, r); !slices.Equal(got, []string{"a"}) {
		t.Errorf("the first reader has read %q", got)
	}
	succeed(t, s.Groups().Commit(ctx, "g", r.Offsets(), oncelog.CommitOptions{}))
	r.Close()

	succeed(t, s.AddPartitions(ctx, "t", 3))
	mustAppend(t, s, partition(2), "b")
	if got := read(ctx, openReader(t, s, o)); !slices.Equal(got, []string{"b"}) {
		t.Errorf("the second reader has read %q", got)
	}

	r = openReader(t, s, o)
	succeed(t, s.DeleteTopic(ctx, "t"))
	succeed(t, s.CreateTopic(ctx, "t", oncelog.TopicConfig{}))
	mustAppend(t, s, partition(0), "c")
	succeed(t, r.ToCommitted(ctx))
	if got := read(ctx, r); !slices.Equal(got, []string{"c"}) {
		t.Errorf("in the narrower topic, the reader has read %q", got)
	}
}

func TestReader_ReportsUnreadPartitions(t *testing.T) {
	ctx := t.Context()
	for way, read := range readingWays {
		var events []string
		s := newStore(t, 1, oncelog.Options{Manual: true, Events: func(e oncelog.Event) {
			if e.Kind == oncelog.EventPartitionsUnread {
				events = append(events, e.String())
			}
		}})
		r := openReader(t, s, oncelog.ReaderOptions{Partitions: []oncelog.TopicPartition{partition(0)}})
		succeed(t, s.AddPartitions(ctx, "t", 4))
		mustAppend(t, s, partition(0), "old")
		mustAppend(t, s, partition(3), "new")
		got := read(ctx, r)
		succeed(t, s.CreateTopic(ctx, "other", oncelog.TopicConfig{}))
		if got = append(got, read(ctx, r)...); !slices.Equal(got, []string{"old"}) {
			t.Errorf("%s: got %q", way, got)
		}
		if len(events) != 1 || !strings.Contains(events[0], "partitions 1 to 3") || !strings.Contains(events[0], "ReaderOptions.Topic") {
			t.Errorf("%s: the events are %q", way, events)
		}
	}
}

// The body of each loop appends to the topic that it reads. Each fetch has room for one batch only.
func TestReader_LoopEndsDespiteAppends(t *testing.T) {
	for _, scan := range []bool{false, true} {
		s := newStore(t, 2, oncelog.Options{Durability: oncelog.DurabilityOS})
		for i := range 7 {
			mustAppend(t, s, partition(i%2), "old")
		}
		r := openReader(t, s, oncelog.ReaderOptions{Topic: "t", BytesMax: 1})
		seen := map[string]int{}
		each := func(record *oncelog.Record) error {
			seen[string(record.Value)]++
			if seen["new"] > 100 {
				t.Fatal("the loop does not end")
			}
			mustAppend(t, s, record.TopicPartition, "new")
			return nil
		}
		if scan {
			succeed(t, r.Scan(t.Context(), each))
		} else {
			for record, err := range r.Records(t.Context()) {
				succeed(t, errors.Join(err, each(record)))
			}
		}
		if seen["old"] != 7 {
			t.Errorf("the loop has returned %d of 7 records", seen["old"])
		}
	}
}

// A job that runs once a year continues where it has stopped, until its group is deleted.
func TestGroups_OffsetsStayByDefault(t *testing.T) {
	ctx := t.Context()
	clock := newClock(time.Now())
	s := newStore(t, 1, oncelog.Options{Manual: true, Now: clock.Now})
	mustAppend(t, s, partition(0), "billed")
	succeed(t, s.Groups().Commit(ctx, "g", []oncelog.OffsetCommit{oncelog.OffsetOf(partition(0), 1)}, oncelog.CommitOptions{}))
	for range 365 {
		clock.add(24 * time.Hour)
		s.Work(ctx)
	}
	unread := func() int64 { return must(openReader(t, s, oncelog.ReaderOptions{Topic: "t", Group: "g"}).Lag()) }
	if n := unread(); n != 0 {
		t.Errorf("after a year, the group would read %d records again", n)
	}
	succeed(t, s.Groups().Delete(ctx, "g"))
	if n := unread(); n != 1 {
		t.Errorf("after its deletion, the group would read %d records, want 1", n)
	}
}

func TestReader_OfPartitionsReportsAddedOnes(t *testing.T) {
	ctx := t.Context()
	for way, read := range readingWays {
		var events []string
		s := newStore(t, 2, oncelog.Options{Manual: true, Events: func(e oncelog.Event) {
			if e.Kind == oncelog.EventPartitionsUnread {
				events = append(events, e.String())
			}
		}})
		r := openReader(t, s, oncelog.ReaderOptions{Partitions: []oncelog.TopicPartition{partition(0)}})
		for _, partitions := range []int{2, 4, 4} {
			if partitions > len(must(s.Topic("t")).Partitions) {
				succeed(t, s.AddPartitions(ctx, "t", partitions))
			}
			mustAppend(t, s, partition(0), "record")
			read(ctx, r)
		}
		if len(events) != 1 || !strings.Contains(events[0], "partitions 2 to 3") {
			t.Errorf("%s: the events are %q", way, events)
		}
	}
}
