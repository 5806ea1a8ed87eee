package store

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/test/replace"
	"github.com/oncelog/oncelog/txn"
)

func newProducer(t testing.TB, s *oncelog.Store, o oncelog.ProducerOptions) *oncelog.Producer {
	t.Helper()
	p, err := s.NewProducer(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.Close(context.Background()) })
	return p
}

func message(key, value string) oncelog.Message {
	m := oncelog.Message{Value: []byte(value)}
	if key != "" {
		m.Key = []byte(key)
	}
	return m
}

// valuesOf returns the values that a new reader returns.
func valuesOf(t *testing.T, s *oncelog.Store, i oncelog.Isolation) (all []string) {
	t.Helper()
	for _, v := range readAll(t, newReader(t, s, oncelog.ReaderOptions{Topic: "t", Isolation: i})) {
		_, value, _ := strings.Cut(v, "=")
		all = append(all, value)
	}
	return all
}

// TestProducer sends from many goroutines to many partitions. Each record must be stored once,
// where its Ack says, and records with the same key in the order in which they were sent.
func TestProducer(t *testing.T) {
	for _, o := range []oncelog.ProducerOptions{
		{}, {Linger: -1}, {BatchBytes: 300}, {Compression: batch.CodecZstd, BatchBytes: 4096}, {Durability: oncelog.DurabilityFsync},
	} {
		s := newStore(t, 4, oncelog.Options{})
		p := newProducer(t, s, o)
		const senders, each = 6, 100
		var mu sync.Mutex
		at := map[string]string{}
		var group sync.WaitGroup
		for n := range senders {
			group.Go(func() {
				for i := range each {
					value := fmt.Sprintf("%d-%03d", n, i)
					a, err := p.Send(t.Context(), "t", message(fmt.Sprint("key", n), value))
					if err != nil {
						t.Error(err)
						return
					}
					if i%40 != 0 {
						continue
					}
					offset, err := a.Wait(t.Context())
					if err != nil {
						t.Error(err)
						return
					}
					mu.Lock()
					at[value] = fmt.Sprintf("%d:%d", a.Partition().Index, offset)
					mu.Unlock()
				}
			})
		}
		group.Wait()
		if err := p.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
		seen, last := 0, map[byte]string{}
		for _, r := range readAll(t, newReader(t, s, oncelog.ReaderOptions{Topic: "t"})) {
			place, value, _ := strings.Cut(r, "=")
			seen++
			if before := last[value[0]]; before >= value {
				t.Errorf("%q follows %q", value, before)
			}
			last[value[0]] = value
			if want, waited := at[value]; waited && want != place {
				t.Errorf("%q is at %s, its ack said %s", value, place, want)
			}
		}
		if seen != senders*each {
			t.Errorf("%d records, want %d", seen, senders*each)
		}
	}
}

// TestProducer_Linger checks that a record is appended after its linger time, without any other
// call.
func TestProducer_Linger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := memStore(t, 1)
		p := newProducer(t, s, oncelog.ProducerOptions{Linger: 20 * time.Millisecond})
		if _, err := p.Send(t.Context(), "t", message("", "a")); err != nil {
			t.Fatal(err)
		}
		synctest.Sleep(19 * time.Millisecond)
		l, err := owner.Inside(s).Log(partition(0))
		if err != nil {
			t.Fatal(err)
		}
		if end := l.Frontiers().LogEnd; end != 0 {
			t.Errorf("the log ends at %d too early", end)
		}
		synctest.Sleep(2 * time.Millisecond)
		if end := l.Frontiers().LogEnd; end != 1 {
			t.Errorf("the log ends at %d, want 1", end)
		}
		if err := p.Close(t.Context()); err != nil {
			t.Error(err)
		}
		if err := s.Close(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// TestProducer_TopicCreatedAgain: the new log does not know the producer's sequences. Its
// records must neither be refused nor stored twice.
func TestProducer_TopicCreatedAgain(t *testing.T) {
	s := newStore(t, 1, oncelog.Options{})
	p := newProducer(t, s, oncelog.ProducerOptions{})
	send := func(value string) error {
		a, err := p.Send(t.Context(), "t", message("", value))
		if err == nil {
			_, err = a.Wait(t.Context())
		}
		return err
	}
	for _, v := range []string{"a", "b"} {
		if err := send(v); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.DeleteTopic(t.Context(), "t"); err != nil {
		t.Fatal(err)
	}
	if err := send("lost"); !errors.Is(err, oncelog.ErrUnknownPartition) {
		t.Errorf("send to a deleted topic: %v", err)
	}
	if err := s.CreateTopic(t.Context(), "t", oncelog.TopicConfig{Partitions: 1}); err != nil {
		t.Fatal(err)
	}
	for _, v := range []string{"c", "d"} {
		if err := send(v); err != nil {
			t.Fatal(err)
		}
	}
	if got := valuesOf(t, s, oncelog.ReadUncommitted); !slices.Equal(got, []string{"c", "d"}) {
		t.Errorf("the log has %q", got)
	}
}

// TestProducer_IdentityUsedByOther: another program wrote with the producer's identity. The
// producer's records must not be treated as duplicates of those.
func TestProducer_IdentityUsedByOther(t *testing.T) {
	s := newStore(t, 1, oncelog.Options{})
	p := newProducer(t, s, oncelog.ProducerOptions{})
	double := recordsOf(batch.BuilderOptions{Producer: p.ID()}, "double")
	if _, err := s.Append(t.Context(), partition(0), double, oncelog.AppendOptions{}); err != nil {
		t.Fatal(err)
	}
	a, err := p.Send(t.Context(), "t", message("", "own"))
	if err != nil {
		t.Fatal(err)
	}
	if at, err := a.Wait(t.Context()); at != 1 || err != nil {
		t.Errorf("it is at %d, %v", at, err)
	}
	if got := valuesOf(t, s, oncelog.ReadUncommitted); !slices.Equal(got, []string{"double", "own"}) {
		t.Errorf("the log has %q", got)
	}
}

// TestProducer_Misuse checks the error of each mistake, and that producer and store still work.
func TestProducer_Misuse(t *testing.T) {
	s := newStore(t, 1, oncelog.Options{})
	ctx := t.Context()
	ended, cancel := context.WithCancel(ctx)
	cancel()
	plain := newProducer(t, s, oncelog.ProducerOptions{})
	p := newProducer(t, s, oncelog.ProducerOptions{TransactionalID: "id"})
	begin := func() *oncelog.Txn {
		t.Helper()
		tx, err := p.Begin(ctx)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := tx.Send(ctx, "t", message("", "x")); err != nil {
			t.Fatal(err)
		}
		return tx
	}
	expect := func(what string, err, want error) {
		t.Helper()
		if !errors.Is(err, want) {
			t.Errorf("%s: %v, want %v", what, err, want)
		}
	}
	_, err := plain.Begin(ctx)
	expect("begin without an id", err, oncelog.ErrNotTransactional)
	_, err = p.Send(ctx, "t", message("", "x"))
	expect("send without a transaction", err, oncelog.ErrTxnNeeded)
	_, err = plain.Send(ctx, "none", message("", "x"))
	expect("send to an unknown topic", err, oncelog.ErrUnknownPartition)
	_, err = plain.SendTo(ctx, partition(7), message("", "x"))
	expect("send to an unknown partition", err, oncelog.ErrUnknownPartition)
	_, err = plain.Send(ctx, "__transaction_state", message("k", "x"))
	expect("send to the transaction log", err, oncelog.ErrInternalTopic)
	_, err = plain.Send(ended, "t", message("", "x"))
	expect("send with a context that ended", err, context.Canceled)
	_, err = plain.Send(ctx, "t", oncelog.Message{Timestamp: time.UnixMilli(math.MinInt64)})
	expect("a time whose age overflows", err, batch.ErrInvalidTimestamp)
	for _, timeout := range []time.Duration{-1, time.Hour} {
		_, err = s.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: "other", TransactionTimeout: timeout})
		expect("a timeout out of range", err, txn.ErrInvalidTimeout)
	}
	for _, o := range []oncelog.ProducerOptions{{BatchBytes: -1}, {Compression: 5}, {Durability: 3}} {
		_, err = s.NewProducer(ctx, o)
		expect(fmt.Sprintf("options %+v", o), err, oncelog.ErrInvalidOptions)
	}
	_, err = oncelog.Ack{}.Wait(ctx)
	expect("wait for what was not sent", err, oncelog.ErrNotSent)

	_, err = p.Begin(ended)
	expect("begin with a context that ended", err, context.Canceled)
	tx := begin()
	_, err = p.Begin(ctx)
	expect("begin twice", err, oncelog.ErrTxnOpen)
	expect("commit with a context that ended", tx.Commit(ended), context.Canceled)
	expect("commit after that", tx.Commit(ctx), nil)
	expect("commit twice", tx.Commit(ctx), oncelog.ErrTxnEnded)
	expect("abort after commit", tx.Abort(ctx), oncelog.ErrTxnEnded)
	_, err = tx.Send(ctx, "t", message("", "x"))
	expect("send after commit", err, oncelog.ErrTxnEnded)

	tx = begin()
	expect("abort", tx.Abort(ctx), nil)
	_, err = tx.Send(ctx, "t", message("", "x"))
	expect("send after abort", err, oncelog.ErrTxnEnded)
	expect("commit after abort", tx.Commit(ctx), oncelog.ErrTxnEnded)

	// A record that is lost in a transaction prevents its commit.
	tx = begin()
	_, err = tx.Send(ctx, "t", message("", strings.Repeat("x", 2<<20)))
	expect("send too much", err, oncelog.ErrAbortNeeded)
	expect("send too much", err, batch.ErrTooLarge)
	err = tx.Commit(ctx)
	expect("commit without all", err, oncelog.ErrAbortNeeded)
	expect("commit without all", err, batch.ErrTooLarge)
	if c := oncelog.ClassOf(err); c != oncelog.ClassAbortable {
		t.Errorf("it is %v", c)
	}
	expect("abort", tx.Abort(ctx), nil)

	// So do offsets that could not be added, unless they are sent again.
	next := oncelog.OffsetOf(partition(0), 1)
	tx = begin()
	expect("offsets with a context that ended", tx.SendOffsets(ended, "g", next), context.Canceled)
	expect("commit without them", tx.Commit(ctx), oncelog.ErrAbortNeeded)
	expect("the same again", tx.SendOffsets(ctx, "g", next), nil)
	expect("commit with them", tx.Commit(ctx), nil)
	tx, err = p.Begin(ctx)
	expect("begin", err, nil)
	expect("no offsets at all", tx.SendOffsets(ctx, "g"), nil)
	expect("commit of nothing", tx.Commit(ctx), nil)

	// A newer producer fences this one.
	tx = begin()
	newer := newProducer(t, s, oncelog.ProducerOptions{TransactionalID: "id"})
	err = tx.Commit(ctx)
	expect("a fenced commit", err, txn.ErrProducerFenced)
	if c := oncelog.ClassOf(err); c != oncelog.ClassFatal {
		t.Errorf("a fenced commit is %v", c)
	}
	expect("abort of a fenced one", tx.Abort(ctx), txn.ErrProducerFenced)
	_, err = p.Begin(ctx)
	expect("begin of a fenced one", err, txn.ErrProducerFenced)

	p = newer
	tx = begin()
	expect("commit of the newer", tx.Commit(ctx), nil)

	// Also if the transaction has a partition, which is the first to know.
	tx = begin()
	ack, err := tx.Send(ctx, "t", message("", "open"))
	if err == nil {
		_, err = ack.Wait(ctx)
	}
	expect("send what stays open", err, nil)
	newer = newProducer(t, s, oncelog.ProducerOptions{TransactionalID: "id"})
	if _, err = tx.Send(ctx, "t", message("", "late")); err != nil {
		t.Fatal(err)
	}
	err = tx.Commit(ctx)
	expect("a late commit", err, txn.ErrProducerFenced)
	if c := oncelog.ClassOf(err); c != oncelog.ClassFatal {
		t.Errorf("a late commit is %v", c)
	}
	expect("close of a fenced one", p.Close(ctx), nil)
	p = newer
	expect("close", p.Close(ctx), nil)
	expect("close again", p.Close(ctx), nil)
	_, err = p.Begin(ctx)
	expect("begin after close", err, oncelog.ErrClosed)
	expect("commit after close", tx.Commit(ctx), oncelog.ErrClosed)
	if _, err := plain.Send(ctx, "t", message("", "plain")); err != nil {
		t.Error(err)
	}
	expect("flush", plain.Flush(ctx), nil)
	if got := valuesOf(t, s, oncelog.ReadCommitted); !slices.Equal(got, []string{"x", "x", "x", "plain"}) {
		t.Errorf("shown are %q", got)
	}
	expect("close of the store", s.Close(ctx), nil)
	_, err = plain.Send(ctx, "t", message("", "x"))
	if err == nil {
		err = plain.Flush(ctx)
	}
	expect("send after the store is closed", err, oncelog.ErrClosed)
}

// TestNewProducer_ReportsAbort: a program that creates its producer again in the middle of a
// transaction must not commit the first half with the second, and an event reports the abort.
func TestNewProducer_ReportsAbort(t *testing.T) {
	var aborted []string
	s := newStore(t, 1, oncelog.Options{Transactions: oncelog.TransactionOptions{Events: func(e txn.Event) {
		if e.Kind == txn.EventFenced {
			aborted = append(aborted, e.TransactionalID)
		}
	}}})
	half := func(value string) *oncelog.Txn {
		t.Helper()
		tx, err := newProducer(t, s, oncelog.ProducerOptions{TransactionalID: "id", Linger: -1}).Begin(t.Context())
		if err == nil {
			_, err = tx.Send(t.Context(), "t", message("", value))
		}
		if err != nil {
			t.Fatal(err)
		}
		return tx
	}
	first := half("first half")
	if len(aborted) > 0 {
		t.Errorf("%q is reported as aborted before there was a transaction", aborted)
	}
	second := half("second half")
	if !slices.Equal(aborted, []string{"id"}) {
		t.Errorf("%q is reported as aborted", aborted)
	}
	if err := first.Commit(t.Context()); !errors.Is(err, txn.ErrProducerFenced) {
		t.Errorf("commit of the first half: %v", err)
	}
	if err := second.Commit(t.Context()); err != nil {
		t.Error(err)
	}
	if got := valuesOf(t, s, oncelog.ReadCommitted); !slices.Equal(got, []string{"second half"}) {
		t.Errorf("shown are %q", got)
	}
}

// TestProducer_RulesOfTopic: Send refuses a record that breaks a rule of its topic, and the records around it are stored.
func TestProducer_RulesOfTopic(t *testing.T) {
	s := newStore(t, 1, oncelog.Options{})
	key := []byte("key")
	random := make([]byte, 2000)
	rand.NewChaCha8([32]byte{}).Read(random)
	for name, c := range map[string]struct {
		config  oncelog.TopicConfig
		message oncelog.Message
		codec   batch.Codec
		want    error
	}{
		"key":          {config: oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact}, want: batch.ErrInvalidRecord},
		"past":         {config: oncelog.TopicConfig{TimestampBeforeMax: time.Hour}, message: oncelog.Message{Timestamp: time.Now().Add(-2 * time.Hour)}, want: batch.ErrInvalidTimestamp},
		"future":       {config: oncelog.TopicConfig{TimestampAfterMax: time.Hour}, message: oncelog.Message{Timestamp: time.Now().Add(2 * time.Hour)}, want: batch.ErrInvalidTimestamp},
		"size":         {config: oncelog.TopicConfig{BatchBytesMax: 1000}, message: oncelog.Message{Value: make([]byte, 1000)}, want: batch.ErrTooLarge},
		"segment":      {config: oncelog.TopicConfig{SegmentBytes: 1000}, message: oncelog.Message{Value: make([]byte, 1000)}, want: oncelog.ErrBatchTooLarge},
		"header":       {config: oncelog.TopicConfig{BatchBytesMax: 1000}, message: oncelog.Message{Headers: []batch.RecordHeader{{Key: "h", Value: random}}}, want: batch.ErrTooLarge},
		"compressed":   {config: oncelog.TopicConfig{BatchBytesMax: 1000}, message: oncelog.Message{Value: random}, codec: batch.CodecZstd, want: batch.ErrTooLarge},
		"compressible": {config: oncelog.TopicConfig{BatchBytesMax: 1000}, message: oncelog.Message{Value: make([]byte, 2000)}, codec: batch.CodecZstd},
		"decompressed": {message: oncelog.Message{Value: make([]byte, batch.DefaultDecompressedMax)}, codec: batch.CodecZstd, want: batch.ErrDecompressedTooLarge},
	} {
		succeed(t, s.CreateTopic(t.Context(), name, oncelog.TopicConfig{}))
		p := newProducer(t, s, oncelog.ProducerOptions{Compression: c.codec, Linger: time.Minute})
		must(p.Send(t.Context(), name, oncelog.Message{Key: key}))
		succeed(t, s.ChangeTopic(t.Context(), name, replace.With(c.config))) // The rule applies at once, although a batch is open.
		if _, err := p.Send(t.Context(), name, c.message); !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
		last := must(p.Send(t.Context(), name, oncelog.Message{Key: key}))
		succeed(t, p.Flush(t.Context()))
		want := int64(1)
		if c.want == nil {
			want = 2
		}
		if offset := must(last.Wait(t.Context())); offset != want {
			t.Errorf("%s: the last record has the offset %d, want %d", name, offset, want)
		}
	}
	succeed(t, s.Close(t.Context())) // Send has reported every loss.
}
