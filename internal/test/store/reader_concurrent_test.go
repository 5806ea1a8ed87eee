package store

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/test/sample"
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

var lendingCodecs = []batch.Codec{batch.CodecNone, batch.CodecLZ4}

func paddedOffset(offset int64) string { return fmt.Sprintf("%0100d", offset) }

// offsetsStore returns a store with n records of paddedOffset, in batches of two.
func offsetsStore(t *testing.T, n int64, codec batch.Codec) *oncelog.Store {
	s := newStore(t, 1, oncelog.Options{Manual: true})
	o := batch.Plain
	o.Codec = codec
	for i := int64(0); i < n; i += 2 {
		succeed(t, errorOf(s.Append(t.Context(), partition(0), recordsOf(o, paddedOffset(i), paddedOffset(i+1)), oncelog.AppendOptions{})))
	}
	return s
}

// smallReads makes a reader use its buffers again after a few records.
var smallReads = oncelog.ReaderOptions{Topic: "t", BytesMax: 600}

// elsewhere calls f on another goroutine, and waits for it.
func elsewhere(f func()) {
	var other sync.WaitGroup
	other.Go(f)
	other.Wait()
}

func wantIntact(t *testing.T, what string, record *oncelog.Record, offset int64) {
	t.Helper()
	if record.Offset != offset || string(record.Value) != paddedOffset(offset) {
		t.Errorf("%s: the record at offset %d has become offset %d with %q", what, offset, record.Offset, record.Value)
	}
}

// A second goroutine reads 30 records while the body of a loop holds the first one.
func TestReader_SecondGoroutineDuringBody(t *testing.T) {
	others := maps.Clone(readerLoops)
	others["Next"] = nextLoop
	others["Poll"] = pollLoop
	for _, codec := range lendingCodecs {
		s := offsetsStore(t, 40, codec)
		for name, loop := range readerLoops {
			for otherName, other := range others {
				what := fmt.Sprint(name, " and ", otherName, " with ", codec)
				r, next := newReader(t, s, smallReads), int64(1)
				until := func(last int64) func(*oncelog.Record) error {
					return func(record *oncelog.Record) error {
						wantIntact(t, what, record, next)
						next++
						if next > last {
							return errLastRecord
						}
						return nil
					}
				}
				var otherErr error
				err := loop(t.Context(), r, func(record *oncelog.Record) error {
					if next > 1 {
						return until(39)(record)
					}
					elsewhere(func() { otherErr = other(t.Context(), r, until(30)) })
					wantIntact(t, what, record, 0)
					if otherName == "Scan" { // It returns the record of its error again.
						next--
					}
					return nil
				})
				if err != errLastRecord || otherErr != errLastRecord {
					t.Errorf("%s: %v and %v", what, err, otherErr)
				}
			}
		}
	}
}

func nextLoop(ctx context.Context, r *oncelog.Reader, each func(*oncelog.Record) error) error {
	return loopOver(func(yield func(*oncelog.Record, error) bool) {
		for yield(r.Next(ctx)) {
		}
	}, each)
}

func pollLoop(ctx context.Context, r *oncelog.Reader, each func(*oncelog.Record) error) error {
	for {
		records, err := r.Poll(ctx, 1)
		if err == nil {
			err = each(&records[0])
		}
		if err != nil {
			return err
		}
	}
}

func TestReader_CloseLeavesRecordIntact(t *testing.T) {
	loops := maps.Clone(readerLoops)
	loops["Next"] = nextLoop
	for _, codec := range lendingCodecs {
		s := offsetsStore(t, 40, codec)
		for name, loop := range loops {
			r := newReader(t, s, smallReads)
			err := loop(t.Context(), r, func(record *oncelog.Record) error {
				r.Close() // On this goroutine, the pools would give the same memory to the next reader.
				readAll(t, newReader(t, s, smallReads))
				wantIntact(t, name, record, 0)
				return nil
			})
			if !errors.Is(err, oncelog.ErrClosed) {
				t.Errorf("%s: %v", name, err)
			}
		}
	}
}

func TestReader_LastRecordsOfNextStayIntact(t *testing.T) {
	for _, codec := range lendingCodecs {
		r := newReader(t, offsetsStore(t, 60, codec), smallReads)
		var records []*oncelog.Record
		for newest := range int64(60) {
			records = append(records, must(r.Next(t.Context())))
			for i := max(newest-7, 0); i <= newest; i++ {
				wantIntact(t, codec.String(), records[i], i)
			}
		}
	}
}

func TestReader_NextCopiesAfterOverlap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReader(t, offsetsStore(t, 40, batch.CodecNone), smallReads)
		readAll(t, r)
		ctx, cancel := context.WithCancel(t.Context())
		go r.Next(ctx)
		synctest.Wait()
		wantRefusedElsewhere(t, r)
		cancel()
		synctest.Wait()
		succeed(t, r.Seek(partition(0), 0))
		first := must(r.Next(t.Context()))
		for range 39 {
			must(r.Next(t.Context()))
		}
		wantIntact(t, "Next", first, 0)
	})
}

// The body of a loop returns while a second goroutine waits for a record.
func TestReader_LoopEndsIfCallIsRunning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := offsetsStore(t, 2, batch.CodecNone)
		for name, loop := range readerLoops {
			r := newReader(t, s, smallReads)
			err := loop(t.Context(), r, func(record *oncelog.Record) error {
				if record.Offset == 1 {
					go r.Next(t.Context())
					synctest.Wait()
				}
				return nil
			})
			if !isConcurrentUse(err) {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}

func TestReader_CallsInsideLoop(t *testing.T) {
	s := newStore(t, 1, oncelog.Options{})
	mustAppend(t, s, partition(0), "a", "b", "c", "d", "e")
	for name, loop := range readerLoops {
		r := newReader(t, s, oncelog.ReaderOptions{Topic: "t"})
		var got []string
		err := loop(t.Context(), r, func(record *oncelog.Record) (err error) {
			got = append(got, string(record.Value))
			switch record.Offset {
			case 0:
				elsewhere(func() { err = r.Seek(partition(0), 2) })
			case 2:
				next, stop := iter.Pull2(r.Records(t.Context()))
				defer stop()
				ahead, err, _ := next()
				succeed(t, err)
				got = append(got, string(ahead.Value))
			case 4:
				r.Close()
			}
			return err
		})
		if !errors.Is(err, oncelog.ErrClosed) || !slices.Equal(got, []string{"a", "c", "d", "e"}) {
			t.Errorf("%s: %q, %v", name, got, err)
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

// All kinds of reads compete, while a loop that iter.Pull2 drives holds the first record.
func TestReader_CompetingReadsDeliverEachRecordOnce(t *testing.T) {
	const total = 4000
	for _, codec := range lendingCodecs {
		r := newReader(t, offsetsStore(t, total, codec), smallReads)
		next, stop := iter.Pull2(r.Records(t.Context()))
		first, err, _ := next()
		succeed(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		var seen [total]atomic.Int32
		var readers sync.WaitGroup
		for _, loop := range []readerLoop{pollLoop, pollLoop, readerLoops["Scan"], readerLoops["Records"], readerLoops["Follow"]} {
			readers.Go(func() {
				for ctx.Err() == nil {
					err := loop(ctx, r, func(record *oncelog.Record) error {
						offset := record.Offset
						runtime.Gosched()
						wantIntact(t, codec.String(), record, offset)
						seen[offset].Add(1)
						if offset == total-1 {
							cancel()
						}
						return nil
					})
					if err != nil && !isConcurrentUse(err) && ctx.Err() == nil {
						t.Error(err)
						cancel()
					}
					runtime.Gosched()
				}
			})
		}
		readers.Wait()
		cancel()
		wantIntact(t, codec.String(), first, 0)
		stop()
		for offset := 1; offset < total; offset++ {
			if n := seen[offset].Load(); n != 1 {
				t.Fatalf("%s: offset %d came %d times", codec, offset, n)
			}
		}
	}
}

func TestReader_GuardAllocatesNothing(t *testing.T) {
	if sample.IsRace {
		t.Skip("pools drop entries under the race detector")
	}
	for _, codec := range lendingCodecs {
		ctx, r, n := t.Context(), newReader(t, offsetsStore(t, 40, codec), smallReads), 0
		allocations := testing.AllocsPerRun(50, func() {
			succeed(t, r.Seek(partition(0), 0))
			for range 20 {
				succeed(t, errorOf(r.Next(ctx)))
			}
			for record, err := range r.Records(ctx) {
				succeed(t, err)
				n++
				if record.Offset == 20 {
					succeed(t, r.Seek(partition(0), 30))
				}
			}
		})
		if allocations > 0 || n != 11*51 {
			t.Errorf("%s: %v allocations for %d records", codec, allocations, n)
		}
	}
}
