package oncelog

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	"weak"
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
		l, err := w.store.Partition(tp)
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
