package oncelog

import (
	"context"
	"errors"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
)

// watching is a reader that has waited for all partitions of the topics "t" and "u".
type watching struct {
	*Reader
	t        *testing.T
	producer *Producer
}

const watchedPartitions = 40 // of "t"

func newWatching(t *testing.T, o ReaderOptions) *watching {
	w := &watching{t: t}
	s, err := Open("data", Options{FS: NewMemFS(), JournalBytes: 1 << 20})
	w.ok(err)
	t.Cleanup(func() { s.Close(context.Background()) })
	w.ok(s.CreateTopic(t.Context(), "t", TopicConfig{Partitions: watchedPartitions}))
	w.ok(s.CreateTopic(t.Context(), "u", TopicConfig{}))
	for i := range int32(watchedPartitions) {
		o.Partitions = append(o.Partitions, TopicPartition{Topic: "t", Index: i})
	}
	o.Partitions = append(o.Partitions, TopicPartition{Topic: "u"})
	w.Reader, err = s.NewReader(o)
	w.ok(err)
	w.producer, err = s.NewProducer(t.Context(), ProducerOptions{Linger: -1})
	w.ok(err)
	w.wantErr(context.DeadlineExceeded)
	return w
}

func (w *watching) ok(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *watching) send(topic string, index int32) {
	_, err := w.producer.SendTo(w.t.Context(), TopicPartition{Topic: topic, Index: index}, Message{})
	if err := errors.Join(err, w.producer.Flush(w.t.Context())); err != nil {
		w.t.Error(err)
	}
}

func (w *watching) take() (*Record, error) {
	ctx, cancel := context.WithTimeout(w.t.Context(), time.Second)
	defer cancel()
	return w.Next(ctx)
}

func (w *watching) want(index int32, offset int64) {
	w.t.Helper()
	if r, err := w.take(); err != nil || r.Index != index || r.Offset != offset {
		w.t.Fatalf("%+v, %v; want offset %d of partition %d", r, err, offset, index)
	}
}

func (w *watching) wantErr(want error) {
	w.t.Helper()
	if _, err := w.take(); !errors.Is(err, want) {
		w.t.Fatalf("%v, want %v", err, want)
	}
}

// TestReader_ReadsOnlyChanged counts the partitions that are read for each record of a trickle.
func TestReader_ReadsOnlyChanged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWatching(t, ReaderOptions{})
		for i := range int32(2 * watchedPartitions) {
			index := i * 7 % watchedPartitions
			if i%2 == 0 {
				w.send("t", index)
			} else {
				time.AfterFunc(time.Millisecond, func() { w.send("t", index) })
			}
			if w.want(index, int64(i/watchedPartitions)); len(w.asked) > 2 {
				t.Fatalf("%d partitions were read for one record", len(w.asked))
			}
			synctest.Wait()
		}
	})
}

// TestReader_WatchedFair checks that partitions take turns if only one batch fits into a fetch.
func TestReader_WatchedFair(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWatching(t, ReaderOptions{BytesMax: 1})
		for _, index := range slices.Repeat([]int32{30, 3, 17}, 3) {
			w.send("t", index)
		}
		for i, index := range slices.Repeat([]int32{3, 17, 30}, 3) {
			w.want(index, int64(i/3))
		}
	})
}

// TestReader_WatchedChanges checks the changes of a watched partition other than appends.
func TestReader_WatchedChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, tp := newWatching(t, ReaderOptions{Reset: ResetEarliest}), TopicPartition{Topic: "t", Index: 5}
		w.send("t", 5)
		for range 2 {
			w.ok(w.Seek(tp, 0))
			w.want(5, 0)
			w.wantErr(context.DeadlineExceeded)
		}
		w.send("t", 5)
		w.send("t", 5)
		l, err := owner.Inside(w.store).Log(tp)
		w.ok(err)
		_, err = l.DeleteRecords(t.Context(), 2)
		w.ok(err)
		w.want(5, 2)

		w.ok(w.store.DeleteTopic(t.Context(), "u"))
		w.wantErr(ErrUnknownPartition)
		w.wantErr(ErrUnknownPartition)
		w.ok(w.store.CreateTopic(t.Context(), "u", TopicConfig{}))
		w.wantErr(context.DeadlineExceeded)
		w.send("u", 0)
		w.want(0, 0)

		time.AfterFunc(time.Millisecond, func() { w.store.Close(context.Background()) })
		w.wantErr(ErrClosed)
	})
}

// TestReader_WatchedConcurrent checks that no append is missed while watches start and end.
func TestReader_WatchedConcurrent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWatching(t, ReaderOptions{Isolation: ReadCommitted})
		var senders sync.WaitGroup
		for i := range 2000 {
			senders.Go(func() { w.send("t", int32(i%4)) })
			w.want(int32(i%4), int64(i/4))
		}
		senders.Wait()
	})
}

// TestReader_NeverClosed checks that the logs do not keep the watches of an unreachable reader.
func TestReader_NeverClosed(t *testing.T) {
	w := newWatching(t, ReaderOptions{})
	list := weak.Make(&w.watches.list[0])
	w.Reader = nil
	for deadline := time.Now().Add(time.Minute); list.Value() != nil; runtime.GC() {
		if time.Now().After(deadline) {
			t.Fatal("the watches stay in memory")
		}
	}
}

func TestPoll_ReuseRecordsGivesMemoryBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		ok := func(_ any, err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		s, err := Open("data", Options{FS: NewMemFS(), Direct: true})
		ok(s, err)
		defer s.Close(ctx)
		ok(nil, s.CreateTopic(ctx, "t", TopicConfig{}))
		p, err := s.NewProducer(ctx, ProducerOptions{})
		ok(p, err)
		r, err := s.NewReader(ReaderOptions{Topic: "t", ReuseRecords: true})
		ok(r, err)
		defer r.Close()
		kept := func() (bytes int) {
			for i := range r.polls.reused {
				bytes += r.polls.reused[i].bytes()
			}
			return bytes
		}
		pass := func(sizes ...int) {
			for _, size := range sizes {
				ok(p.SendAndWait(ctx, "t", Message{Value: make([]byte, size)}))
				ok(r.Poll(ctx, 1))
			}
		}
		const large = 500 << 10
		pass(large, 10, large, 10, 10)
		if kept() < 2*large {
			t.Errorf("among large results, the reader keeps only %d bytes", kept())
		}
		pass(slices.Repeat([]int{10}, nextLoans)...)
		if kept() >= large {
			t.Errorf("after small results, the reader keeps %d bytes", kept())
		}
		pass(large)
		limited, cancel := context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
		if _, err := r.Poll(limited, 1); err == nil || kept() >= large {
			t.Errorf("after a wait with the result %v, the reader keeps %d bytes", err, kept())
		}
	})
}

// backlog is a store whose topic "t" has records that wait for a reader.
type backlog struct {
	*Store
	t *testing.T
}

func newBacklog(t *testing.T, partitions int) *backlog {
	s, err := Open("data", Options{FS: NewMemFS(), Direct: true})
	b := &backlog{s, t}
	b.ok(err)
	t.Cleanup(func() { s.Close(context.Background()) })
	b.ok(s.CreateTopic(t.Context(), "t", TopicConfig{Partitions: partitions}))
	return b
}

func (b *backlog) ok(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

// add appends n batches with one value each to a partition.
func (b *backlog) add(index int32, n, size int, codec batch.Codec) {
	ctx := b.t.Context()
	p, err := b.NewProducer(ctx, ProducerOptions{Compression: codec})
	b.ok(err)
	for range n {
		_, err := p.SendTo(ctx, TopicPartition{Topic: "t", Index: index}, Message{Value: make([]byte, size)})
		b.ok(errors.Join(err, p.Flush(ctx)))
	}
	b.ok(p.Close(ctx))
}

func (b *backlog) reader(o ReaderOptions) *Reader {
	o.Topic = "t"
	r, err := b.NewReader(o)
	b.ok(err)
	b.t.Cleanup(r.Close)
	return r
}

func (b *backlog) next(r *Reader) *Record {
	record, err := r.Next(b.t.Context())
	b.ok(err)
	return record
}

func fetchedBytes(r *Reader) (n int) {
	for _, f := range r.results {
		n += f.Len()
	}
	return n
}

func TestReader_FetchFollowsCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBacklog(t, 4)
		for index := range int32(4) {
			b.add(index, 150, 10_000, batch.CodecNone)
		}
		r := b.reader(ReaderOptions{})
		b.next(r)
		if n := fetchedBytes(r); n > 64<<10 {
			t.Errorf("the first fetch has %d bytes", n)
		}
		largest := 0
		for range 300 {
			b.next(r)
			largest = max(largest, fetchedBytes(r))
		}
		if largest < 1000<<10 || largest > 1<<20 {
			t.Errorf("the largest fetch for a fast caller has %d bytes, want about 1 MiB", largest)
		}
		b.ok(r.Seek(TopicPartition{Topic: "t"}, 0))
		b.next(r)
		if n := fetchedBytes(r); n > 64<<10 {
			t.Errorf("the fetch after a seek has %d bytes", n)
		}
		for range 250 {
			time.Sleep(200 * time.Millisecond)
			b.next(r)
		}
		if n := fetchedBytes(r); n > 128<<10 {
			t.Errorf("a fetch for a slow caller has %d bytes", n)
		}
	})
}

func TestReader_NoPartitionStarves(t *testing.T) {
	for name, sizes := range map[string][]int{
		"large batches among small ones": {100, 100_000, 100},
		"room for one small batch":       {15_000, 100},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBacklog(t, len(sizes))
			for index, size := range sizes {
				b.add(int32(index), 400_000/max(size, 1000), size, batch.CodecNone)
			}
			r := b.reader(ReaderOptions{BytesMax: 16_000})
			bytes := make([]int, len(sizes))
			for range 2 * len(sizes) {
				_, err := r.fetch(t.Context(), readWaiting)
				b.ok(err)
				for _, f := range r.results {
					bytes[f.Index] += f.Len()
				}
				for found := true; found; b.ok(err) {
					found, err = r.deliver(new(loan))
				}
			}
			for index, n := range bytes {
				if n < 30_000 {
					t.Errorf("partition %d has got %d bytes in two rounds", index, n)
				}
			}
		})
	}
}

func TestReader_IdleKeepsNoRecords(t *testing.T) {
	for _, codec := range []batch.Codec{batch.CodecNone, batch.CodecSnappy} {
		synctest.Test(t, func(t *testing.T) {
			b := newBacklog(t, 3)
			r := b.reader(ReaderOptions{})
			var values []weak.Pointer[byte]
			for index := range int32(3) {
				b.add(index, 1, 100_000, codec)
				values = append(values, weak.Make(&b.next(r).Value[0]))
			}
			b.add(0, 1, 100_000, codec)
			kept := b.next(r)
			for range 5 { // No single wait is long.
				ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
				if _, err := r.Next(ctx); !errors.Is(err, context.DeadlineExceeded) {
					t.Fatal(err)
				}
				cancel()
			}
			if kept.Offset != 1 || len(kept.Value) != 100_000 {
				t.Errorf("%v: the last record has changed", codec)
			}
			runtime.GC()
			runtime.GC() // The pools take two collections.
			for i, value := range values {
				if value.Value() != nil {
					t.Errorf("%v: the batch of partition %d is still in memory", codec, i)
				}
			}
		})
	}
}

func TestQueue_IdleKeepsNoRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBacklog(t, 1)
		b.add(0, 1, 100_000, batch.CodecNone)
		q, err := b.NewQueue(t.Context(), QueueOptions{Group: "g", Topic: "t"})
		b.ok(err)
		defer q.Close(t.Context())
		job, err := q.Receive(t.Context())
		b.ok(err)
		b.ok(q.Accept(t.Context(), job))
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		if _, err := q.Receive(ctx); !errors.Is(err, context.DeadlineExceeded) || !reflect.ValueOf(q.cache).IsZero() {
			t.Errorf("after a wait with the result %v, the queue keeps its cache", err)
		}
	})
}

func TestPoll_FetchesUpToItsLimit(t *testing.T) {
	b := newBacklog(t, 2)
	b.add(0, 50, 10_000, batch.CodecNone)
	b.add(1, 50, 10_000, batch.CodecNone)
	records, err := b.reader(ReaderOptions{}).Poll(t.Context(), 90)
	if len(records) != 90 {
		t.Errorf("%d records, %v; want 90", len(records), err)
	}
}

func TestPoll_DeadlineHasPassed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBacklog(t, 1)
		b.add(0, 4, 10, batch.CodecNone)
		r := b.reader(ReaderOptions{BytesMax: 1})
		want := func(ctx context.Context, n int, wantErr error) {
			t.Helper()
			if records, err := r.Poll(ctx, 1); len(records) != n || !errors.Is(err, wantErr) {
				t.Fatalf("%d records, %v; want %d, %v", len(records), err, n, wantErr)
			}
		}
		loop, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		want(loop, 1, nil)
		time.Sleep(2 * time.Second)
		want(loop, 0, context.DeadlineExceeded)

		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		want(canceled, 0, context.Canceled)

		now, cancel := context.WithTimeout(t.Context(), 0)
		defer cancel()
		for range 3 {
			want(now, 1, nil)
		}
		want(now, 0, context.DeadlineExceeded)
	})
}

// TestPoll_InheritedDeadlineEndsLoop gives each call its own timeout. The deadline of the job passes between two calls.
func TestPoll_InheritedDeadlineEndsLoop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBacklog(t, 1)
		b.add(0, 20, 10, batch.CodecNone)
		r := b.reader(ReaderOptions{BytesMax: 1})
		job, cancel := context.WithTimeout(t.Context(), 1200*time.Millisecond)
		defer cancel()
		var err error
		calls := 0
		for ; err == nil; calls++ {
			ctx, cancel := context.WithTimeout(job, 100*time.Millisecond)
			_, err = r.Poll(ctx, 1)
			cancel()
			time.Sleep(500 * time.Millisecond)
		}
		if calls != 5 || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("call %d returns %v, want the second one after the deadline to end the loop", calls, err)
		}
	})
}

func TestSend_ErrorOfLargeRecord(t *testing.T) {
	b := newBacklog(t, 1)
	p, err := b.NewProducer(t.Context(), ProducerOptions{})
	b.ok(err)
	_, err = p.SendAndWait(t.Context(), "t", Message{Value: make([]byte, 2<<20)})
	if !errors.Is(err, batch.ErrTooLarge) || strings.Contains(err.Error(), "at byte") {
		t.Errorf("%v, want an error about the size alone", err)
	}
}
