package store

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/oncelog/oncelog"
)

// readerLoop calls each for the records of a reader, and returns the first error.
type readerLoop func(ctx context.Context, r *oncelog.Reader, each func(*oncelog.Record) error) error

func loopOver(records iter.Seq2[*oncelog.Record, error], each func(*oncelog.Record) error) error {
	for record, err := range records {
		if err == nil {
			err = each(record)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

var readerLoops = map[string]readerLoop{
	"Scan": func(ctx context.Context, r *oncelog.Reader, each func(*oncelog.Record) error) error {
		return r.Scan(ctx, each)
	},
	"Records": func(ctx context.Context, r *oncelog.Reader, each func(*oncelog.Record) error) error {
		return loopOver(r.Records(ctx), each)
	},
	"Follow": func(ctx context.Context, r *oncelog.Reader, each func(*oncelog.Record) error) error {
		return loopOver(r.Follow(ctx), each)
	},
}

var errLastRecord = errors.New("the last record")

func isConcurrentUse(err error) bool {
	return err != nil && strings.Contains(err.Error(), "concurrent")
}

// wantRefusedElsewhere calls each method that moves the reader on another goroutine.
func wantRefusedElsewhere(t *testing.T, r *oncelog.Reader) {
	var other sync.WaitGroup
	other.Go(func() {
		ctx := t.Context()
		errs := map[string]error{
			"Next": errorOf(r.Next(ctx)), "Poll": errorOf(r.Poll(ctx, 5)), "Seek": r.Seek(partition(0), 0), "ToCommitted": r.ToCommitted(ctx),
		}
		for name, loop := range readerLoops {
			errs[name] = loop(ctx, r, func(*oncelog.Record) error { return errLastRecord })
		}
		for name, err := range errs {
			if !isConcurrentUse(err) {
				t.Errorf("%s on a second goroutine: %v", name, err)
			}
		}
	})
	other.Wait()
}

func TestReader_SecondGoroutineDuringLoop(t *testing.T) {
	s := newStore(t, 1, oncelog.Options{})
	mustAppend(t, s, partition(0), "a", "b", "c", "d")
	for name, loop := range readerLoops {
		r := newReader(t, s, oncelog.ReaderOptions{Topic: "t"})
		var got []string
		err := loop(t.Context(), r, func(record *oncelog.Record) error {
			if len(got) == 0 {
				wantRefusedElsewhere(t, r)
			}
			if got = append(got, string(record.Value)); record.Offset == 3 {
				return errLastRecord
			}
			return nil
		})
		if err != errLastRecord || !slices.Equal(got, []string{"a", "b", "c", "d"}) {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
}

// atDepth calls f below many frames.
func atDepth(n int, f func() error) error {
	if n == 0 {
		return f()
	}
	return atDepth(n-1, f)
}

func TestReader_CallsInsideLoop(t *testing.T) {
	s := newStore(t, 1, oncelog.Options{})
	mustAppend(t, s, partition(0), "a", "b", "c", "d", "e")
	for name, loop := range readerLoops {
		for depth := range 140 {
			r := newReader(t, s, oncelog.ReaderOptions{Topic: "t"})
			var got []string
			err := loop(t.Context(), r, func(record *oncelog.Record) error {
				got = append(got, string(record.Value))
				switch record.Offset {
				case 0:
					return atDepth(depth, func() error { return r.Seek(partition(0), 2) })
				case 2:
					next, err := r.Poll(t.Context(), 1)
					succeed(t, err)
					got = append(got, string(next[0].Value))
				case 4:
					r.Close()
				}
				return nil
			})
			if !errors.Is(err, oncelog.ErrClosed) || !slices.Equal(got, []string{"a", "c", "d", "e"}) {
				t.Fatalf("%s at depth %d: %q, %v", name, depth, got, err)
			}
		}
	}
}

func TestReader_SeekBetweenPulledRecords(t *testing.T) {
	s := newStore(t, 1, oncelog.Options{})
	mustAppend(t, s, partition(0), "a", "b", "c")
	for name, loop := range readerLoops {
		r := newReader(t, s, oncelog.ReaderOptions{Topic: "t"})
		next, stop := iter.Pull2(func(yield func(string, error) bool) {
			_ = loop(t.Context(), r, func(record *oncelog.Record) error {
				if !yield(string(record.Value), nil) {
					return errLastRecord
				}
				return nil
			})
		})
		first, _, _ := next()
		err := r.Seek(partition(0), 2)
		second, _, _ := next()
		stop()
		if first != "a" || second != "c" || err != nil {
			t.Errorf("%s: %q and %q, %v", name, first, second, err)
		}
	}
}

func TestReader_SecondGoroutineDuringWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStore(t, 1, oncelog.Options{})
		for name, read := range map[string]func(*oncelog.Reader) error{
			"Next":   func(r *oncelog.Reader) error { return errorOf(r.Next(t.Context())) },
			"Follow": func(r *oncelog.Reader) error { return loopOver(r.Follow(t.Context()), nil) },
		} {
			r := newReader(t, s, oncelog.ReaderOptions{Topic: "t", Group: "g"})
			ended := make(chan error)
			go func() { ended <- read(r) }()
			synctest.Wait()
			wantRefusedElsewhere(t, r)
			r.Close()
			if err := <-ended; !errors.Is(err, oncelog.ErrClosed) {
				t.Errorf("%s after Close on another goroutine: %v", name, err)
			}
			if err := r.Seek(partition(0), 0); !errors.Is(err, oncelog.ErrClosed) {
				t.Errorf("Seek after Close: %v", err)
			}
		}
	})
}

func TestReader_CompetingPollsDeliverEachRecordOnce(t *testing.T) {
	const total = 4000
	s := newStore(t, 1, oncelog.Options{})
	p := newProducer(t, s, oncelog.ProducerOptions{BatchBytes: 500})
	for i := range total {
		succeed(t, errorOf(p.Send(t.Context(), "t", message("", fmt.Sprint(i)))))
	}
	succeed(t, p.Close(t.Context()))
	r := newReader(t, s, oncelog.ReaderOptions{Topic: "t", BytesMax: 1000})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var polled [4][]oncelog.Record
	var pollers sync.WaitGroup
	for i := range polled {
		pollers.Go(func() {
			for ctx.Err() == nil {
				records, err := r.Poll(ctx, 7)
				if err != nil && !isConcurrentUse(err) && ctx.Err() == nil {
					t.Error(err)
					cancel()
				}
				polled[i] = append(polled[i], records...)
				if len(records) > 0 && records[len(records)-1].Offset == total-1 {
					cancel()
				}
			}
		})
	}
	pollers.Wait()
	all, seen := slices.Concat(polled[:]...), map[int64]bool{}
	for _, record := range all {
		if seen[record.Offset] || string(record.Value) != fmt.Sprint(record.Offset) {
			t.Fatalf("offset %d came twice or with the value %q", record.Offset, record.Value)
		}
		seen[record.Offset] = true
	}
	if len(all) != total {
		t.Errorf("%d of %d records", len(all), total)
	}
}

func TestReader_GuardAllocatesNothing(t *testing.T) {
	if raceEnabled {
		t.Skip("pools drop entries under the race detector")
	}
	ctx, s := t.Context(), newStore(t, 1, oncelog.Options{Manual: true})
	mustAppend(t, s, partition(0), "a", "b", "c")
	r, n := newReader(t, s, oncelog.ReaderOptions{Topic: "t"}), 0
	allocations := testing.AllocsPerRun(50, func() {
		succeed(t, r.Seek(partition(0), 0))
		succeed(t, errorOf(r.Next(ctx)))
		for _, err := range r.Records(ctx) {
			succeed(t, err)
			n++
		}
	})
	if allocations > 0 || n != 2*51 {
		t.Errorf("%v allocations for %d records", allocations, n)
	}
}
