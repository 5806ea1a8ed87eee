package store

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/owner"
)

// readsOfAll has every way to read, as a function that takes n records.
var readsOfAll = map[string]func(ctx context.Context, r *oncelog.Reader, n int) (got int, err error){
	"Next": func(ctx context.Context, r *oncelog.Reader, n int) (got int, err error) {
		for ; got < n && err == nil; got++ {
			_, err = r.Next(ctx)
		}
		return got, err
	},
	"Poll": func(ctx context.Context, r *oncelog.Reader, n int) (got int, err error) {
		for got < n && err == nil {
			var records []oncelog.Record
			records, err = r.Poll(ctx, 100)
			got += len(records)
		}
		return got, err
	},
	"Records": func(ctx context.Context, r *oncelog.Reader, _ int) (got int, err error) {
		for _, err = range r.Records(ctx) {
			got++
		}
		return got, err
	},
	"Scan": func(ctx context.Context, r *oncelog.Reader, _ int) (got int, err error) {
		err = r.Scan(ctx, func(*oncelog.Record) error {
			got++
			return nil
		})
		return got, err
	},
}

// quietStore returns a store in which each partition of "t" has the given number of segments, with one record each.
func quietStore(t *testing.T, partitions, segments int) *oncelog.Store {
	s := newStore(t, partitions, oncelog.Options{Direct: true, Manual: true})
	for i := range partitions {
		for range segments {
			mustAppend(t, s, partition(i), strings.Repeat("x", 100))
			check(must(owner.Inside(s).Log(partition(i))).Roll())
		}
	}
	return s
}

// The end of a segment does not end a fetch, and the partitions after the end of a fetch are not read.
func TestReader_SmallSegments(t *testing.T) {
	const partitions, segments = 40, 3
	const n = partitions * segments
	s := quietStore(t, partitions, segments)
	for name, read := range readsOfAll {
		// A fetch takes one segment of each partition, or the five that fit into 1,000 bytes.
		for bytesMax, fetchesMax := range map[int]int64{0: segments + 1, 1000: n/5 + 1} {
			r := newReader(t, s, oncelog.ReaderOptions{Topic: "t", BytesMax: bytesMax})
			before := s.Metrics()
			if got := must(read(t.Context(), r, n)); got != n {
				t.Errorf("%s with BytesMax %d returns %d of %d records", name, bytesMax, got, n)
			}
			after := s.Metrics()
			fetches, reads := after.Fetches-before.Fetches, after.Reads-before.Reads
			if fetches > fetchesMax || reads > 2*n {
				t.Errorf("%s with BytesMax %d takes %d fetches and %d reads for %d segments", name, bytesMax, fetches, reads, n)
			}
		}
	}
}

func TestReader_ResetsShareOneFetch(t *testing.T) {
	const partitions = 40
	s := quietStore(t, partitions, 2)
	for i := range partitions {
		must(must(owner.Inside(s).Log(partition(i))).DeleteRecords(t.Context(), 1))
	}
	for name, read := range readsOfAll {
		r := newReader(t, s, oncelog.ReaderOptions{Topic: "t", Start: oncelog.AtOffset(0), Reset: oncelog.ResetEarliest})
		before := s.Metrics().Fetches
		got := must(read(t.Context(), r, partitions))
		if fetches := s.Metrics().Fetches - before; got != partitions || fetches > 3 {
			t.Errorf("%s returns %d of %d records in %d fetches", name, got, partitions, fetches)
		}
	}
}

// The first partition fills every fetch, which must not hide what has happened to the last one.
func TestReader_BacklogDelaysNoError(t *testing.T) {
	other := oncelog.TopicPartition{Topic: "other"}
	for want, change := range map[error]func(*oncelog.Store, *oncelog.Reader) error{
		oncelog.ErrOffsetOutOfRange: func(_ *oncelog.Store, r *oncelog.Reader) error { return r.Seek(other, 7) },
		oncelog.ErrUnknownPartition: func(s *oncelog.Store, _ *oncelog.Reader) error { return s.DeleteTopic(t.Context(), "other") },
	} {
		s := quietStore(t, 3, 2)
		check(s.CreateTopic(t.Context(), "other", oncelog.TopicConfig{}))
		partitions := []oncelog.TopicPartition{partition(0), partition(1), partition(2), other}
		r := newReader(t, s, oncelog.ReaderOptions{Partitions: partitions, BytesMax: 1})
		must(r.Next(t.Context()))
		check(change(s, r))
		if _, err := r.Next(t.Context()); !errors.Is(err, want) {
			t.Errorf("Next returns %v, want %v", err, want)
		}
	}
}

// A program that clears its state at the event must not get older records afterwards.
func TestPoll_ResetFollowsEarlierRecords(t *testing.T) {
	for name, remove := range map[string]func(*oncelog.Store){
		"created again": func(s *oncelog.Store) { createAgain(t, s, "new") },
		"deleted records": func(s *oncelog.Store) {
			mustAppend(t, s, partition(0), "new")
			must(must(owner.Inside(s).Log(partition(0))).DeleteRecords(t.Context(), 3))
		},
	} {
		var got []string
		s := newStore(t, 1, oncelog.Options{Events: func(e oncelog.Event) {
			if e.Kind == oncelog.EventOffsetReset {
				got = append(got, "reset")
			}
		}})
		mustAppend(t, s, partition(0), "first", "held")
		check(must(owner.Inside(s).Log(partition(0))).Roll())
		mustAppend(t, s, partition(0), "removed")
		r := newReader(t, s, oncelog.ReaderOptions{Topic: "t", Reset: oncelog.ResetEarliest})
		must(r.Poll(t.Context(), 1))
		remove(s)
		for !slices.Contains(got, "new") {
			for _, record := range must(r.Poll(t.Context(), 10)) {
				got = append(got, string(record.Value))
			}
		}
		if want := []string{"held", "reset", "new"}; !slices.Equal(got, want) {
			t.Errorf("%s: the program sees %q, want %q", name, got, want)
		}
	}
}
