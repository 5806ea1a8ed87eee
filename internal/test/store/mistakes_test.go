package store

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"
	"weak"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/test/replace"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/txn"
)

func findPartition(t *testing.T, s *oncelog.Store, i int) *oncelog.Partition {
	t.Helper()
	p, err := s.Find(partition(i))
	succeed(t, err)
	return p
}

func wantStored(t *testing.T, s *oncelog.Store, want ...string) {
	t.Helper()
	if got := valuesOf(t, s, oncelog.ReadUncommitted); !slices.Equal(got, want) {
		t.Errorf("the store has %q, want %q", got, want)
	}
}

// draftWith returns a draft with one record for each value.
func draftWith(o batch.BuilderOptions, ms int64, values ...string) *batch.Draft {
	d := &batch.Draft{BuilderOptions: o}
	for _, v := range values {
		d.Records = append(d.Records, batch.DraftRecord{Timestamp: ms, Value: []byte(v)})
	}
	return d
}

func TestCalls_UnknownOptionValues(t *testing.T) {
	ctx, s := t.Context(), newStore(t, 1, oncelog.Options{})
	mustAppend(t, s, partition(0), "kept")
	p, b := findPartition(t, s, 0), recordsOf(batch.Plain, "refused")
	producer, err := s.Transactions().InitProducerID(ctx, "id", txn.InitOptions{Timeout: time.Minute})
	succeed(t, err)
	const durability, isolation = oncelog.DurabilityFsync + 1, oncelog.ReadUncommitted + 1
	o := oncelog.AppendOptions{Durability: durability}
	_, _, trySearch := p.TrySearch(oncelog.TimeSearch{Isolation: isolation})
	for name, err := range map[string]error{
		"Durability of Store.Append":     errorOf(s.Append(ctx, partition(0), b, o)),
		"Durability of Partition.Append": errorOf(p.Append(ctx, b, o)),
		"Durability of AppendDraft":      errorOf(p.AppendDraft(ctx, draftWith(batch.Plain, 1, "refused"), o)),
		"Durability of AppendAll":        s.AppendAll(ctx, []oncelog.Submission{{Partition: partition(0), Batch: b}}, o),
		"Durability of Store.Await":      errors.Join(s.Await(ctx, []oncelog.Position{{TopicPartition: partition(0), End: 1}}, durability)...),
		"Durability of Partition.Await":  p.Await(ctx, 1, durability),
		"Durability of Commit":           s.Groups().Commit(ctx, "g", []oncelog.OffsetCommit{oncelog.OffsetOf(partition(0), 1)}, oncelog.CommitOptions{Durability: durability}),
		"Durability of End":              errorOf(s.Transactions().End(ctx, "id", producer, txn.EndOptions{TV2: true, Durability: durability})),
		"Isolation of Fetch":             errorOf(s.Fetch(ctx, []oncelog.FetchRequest{{TopicPartition: partition(0)}}, oncelog.FetchOptions{Isolation: isolation})),
		"Isolation of Read":              errorOf(p.Read(0, log.ReadOptions{Isolation: isolation})),
		"Isolation of OffsetForTime":     errorOf(p.OffsetForTime(0, isolation)),
		"Isolation of MaxTimestamp":      errorOf(p.MaxTimestamp(isolation)),
		"Isolation of TrySearch":         trySearch,
		"Isolation of NewReader":         errorOf(s.NewReader(oncelog.ReaderOptions{Topic: "t", Isolation: isolation})),
		"Reset of NewReader":             errorOf(s.NewReader(oncelog.ReaderOptions{Topic: "t", Reset: oncelog.ResetNone + 1})),
		"Frontier of Wait":               p.Wait(ctx, 200, 1),
	} {
		option, _, _ := strings.Cut(name, " ")
		if !errors.Is(err, oncelog.ErrInvalidOptions) || !strings.Contains(err.Error(), option) {
			t.Errorf("%s: %v", name, err)
		}
	}
	wantStored(t, s, "kept")
}

func TestAppend_NegativeExpectation(t *testing.T) {
	s := newStore(t, 1, oncelog.Options{})
	for _, offset := range []int64{-1, -2} {
		_, err := s.Append(t.Context(), partition(0), recordsOf(batch.Plain, "a"), oncelog.AppendOptions{Expect: oncelog.ExpectOffset(offset)})
		if e, ok := errors.AsType[*oncelog.UnexpectedEndError](err); !ok || e.Expected != offset || e.End != 0 {
			t.Errorf("expecting %d: %v", offset, err)
		}
	}
	wantStored(t, s)
}

// The first producer id of a store is 0, so its first batch has the zero options too.
func TestAppend_ZeroBuilderOptions(t *testing.T) {
	type appender func(*testing.T, *oncelog.Store, *batch.Draft) (oncelog.Appended, error)
	built := func(t *testing.T, d *batch.Draft) batch.Batch {
		b, err := d.Build(nil)
		succeed(t, err)
		return b
	}
	for name, add := range map[string]appender{
		"AppendDraft": func(t *testing.T, s *oncelog.Store, d *batch.Draft) (oncelog.Appended, error) {
			return findPartition(t, s, 0).AppendDraft(t.Context(), d, oncelog.AppendOptions{NoWait: true})
		},
		"Append": func(t *testing.T, s *oncelog.Store, d *batch.Draft) (oncelog.Appended, error) {
			return s.Append(t.Context(), partition(0), built(t, d), oncelog.AppendOptions{})
		},
		"AppendAll": func(t *testing.T, s *oncelog.Store, d *batch.Draft) (oncelog.Appended, error) {
			list := []oncelog.Submission{{Partition: partition(0), Batch: built(t, d)}}
			err := s.AppendAll(t.Context(), list, oncelog.AppendOptions{})
			return list[0].Appended, err
		},
	} {
		for _, codec := range []batch.Codec{batch.CodecNone, batch.CodecLZ4} {
			t.Run(fmt.Sprint(name, "/", codec), func(t *testing.T) {
				s := newStore(t, 1, oncelog.Options{})
				succeed(t, s.ChangeTopic(t.Context(), "t", replace.With(oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete})))
				zero := batch.BuilderOptions{Codec: codec}
				succeed(t, errorOf(add(t, s, draftWith(zero, 1000, "first"))))
				for _, values := range [][]string{{"other"}, {"two", "records"}} {
					a, err := add(t, s, draftWith(zero, 1000, values...))
					if err == nil || !strings.Contains(err.Error(), "batch.Plain") || errors.Is(err, oncelog.ErrDuplicate) || a.Duplicate {
						t.Errorf("%q: %+v, %v", values, a, err)
					}
				}
				if a, err := add(t, s, draftWith(zero, 2000, "first")); err != nil || !a.Duplicate || a.BaseOffset != 0 {
					t.Errorf("a retry that was built again: %+v, %v", a, err)
				}
				succeed(t, errorOf(add(t, s, draftWith(batch.BuilderOptions{BaseSequence: 1}, 1000, "second"))))
				succeed(t, s.Sync(t.Context()))
				wantStored(t, s, "first", "second")

				succeed(t, errorOf(findPartition(t, s, 0).DeleteRecords(t.Context(), 1)))
				if _, err := add(t, s, draftWith(zero, 1000, "other")); err == nil || !strings.Contains(err.Error(), "batch.Plain") {
					t.Errorf("after the first batch was deleted: %v", err)
				}
			})
		}
	}
}

func TestAppendDraft_ZeroTimestamp(t *testing.T) {
	expiring := oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete, RetentionAge: 7 * 24 * time.Hour}
	stamping := expiring
	stamping.Timestamps = batch.LogAppendTime
	for config, want := range map[oncelog.TopicConfig]error{{}: nil, stamping: nil, expiring: batch.ErrInvalidTimestamp} {
		s := newStore(t, 1, oncelog.Options{})
		succeed(t, s.ChangeTopic(t.Context(), "t", replace.With(config)))
		for _, codec := range []batch.Codec{batch.CodecNone, batch.CodecLZ4} {
			d := draftWith(batch.Plain, 0, "a")
			d.Codec = codec
			if _, err := findPartition(t, s, 0).AppendDraft(t.Context(), d, oncelog.AppendOptions{}); !errors.Is(err, want) {
				t.Errorf("%v in %+v: got %v, want %v", codec, config, err, want)
			}
		}
	}
}

func TestAppendAll_ZeroBuilderOptionsInOneCall(t *testing.T) {
	s := newStore(t, 1, oncelog.Options{})
	list := []oncelog.Submission{
		{Partition: partition(0), Batch: recordsOf(batch.BuilderOptions{}, "a")},
		{Partition: partition(0), Batch: recordsOf(batch.BuilderOptions{}, "b")},
		{Partition: partition(0), Batch: recordsOf(batch.Plain, "c")},
	}
	_ = s.AppendAll(t.Context(), list, oncelog.AppendOptions{})
	if list[0].Err != nil || !errors.Is(list[1].Err, batch.ErrInvalidRecord) || !errors.Is(list[2].Err, oncelog.ErrSkipped) {
		t.Errorf("the errors are %v; %v; %v", list[0].Err, list[1].Err, list[2].Err)
	}
	wantStored(t, s, "a")
}

func TestStoreClose_AppendsRecordsOfOpenProducers(t *testing.T) {
	for _, o := range []oncelog.Options{{}, {Manual: true}, {Durability: oncelog.DurabilityOS}} {
		ctx, disk := t.Context(), oncelog.NewMemFS()
		o.FS = disk
		s := newStore(t, 2, o)
		p := newProducer(t, s, oncelog.ProducerOptions{Linger: time.Hour})
		ack, err := p.SendTo(ctx, partition(0), message("", "a"))
		succeed(t, err)
		forgotten, err := s.NewProducer(ctx, oncelog.ProducerOptions{Linger: time.Hour})
		succeed(t, err)
		succeed(t, errorOf(forgotten.SendTo(ctx, partition(1), message("", "b"))))
		tx, err := newProducer(t, s, oncelog.ProducerOptions{TransactionalID: "id", Linger: time.Hour}).Begin(ctx)
		succeed(t, err)
		succeed(t, errorOf(tx.SendTo(ctx, partition(0), message("", "not committed"))))
		runtime.GC()

		succeed(t, s.Close(ctx))
		if offset, err := ack.Wait(ctx); offset != 0 || err != nil {
			t.Errorf("the record has the offset %d: %v", offset, err)
		}
		if _, err := p.SendTo(ctx, partition(0), message("", "late")); !errors.Is(err, oncelog.ErrClosed) {
			t.Errorf("Send after Store.Close: %v", err)
		}
		succeed(t, errors.Join(p.Close(ctx), s.Close(ctx)))
		again, err := oncelog.Open("data", oncelog.Options{FS: disk.CrashClone(oncelog.CrashOptions{})})
		succeed(t, err)
		wantStored(t, again, "a", "b")
		succeed(t, again.Close(ctx))
	}
}

func TestStoreClose_ReportsRecordsThatItCannotAppend(t *testing.T) {
	ctx, s := t.Context(), newStore(t, 1, oncelog.Options{})
	p := newProducer(t, s, oncelog.ProducerOptions{Linger: time.Hour})
	succeed(t, errorOf(p.Send(ctx, "t", message("", "a"))))
	succeed(t, s.DeleteTopic(ctx, "t"))
	if err := s.Close(ctx); !errors.Is(err, oncelog.ErrUnknownPartition) || !strings.Contains(err.Error(), "records that a Producer has taken") {
		t.Errorf("Close: %v", err)
	}
}

func TestStore_DoesNotKeepForgottenProducers(t *testing.T) {
	s := newStore(t, 1, oncelog.Options{})
	// The runtime keeps a stopped timer that lies among many running ones.
	startTimers := func() {
		for range 1000 {
			timer := time.AfterFunc(time.Minute, func() {})
			t.Cleanup(func() { timer.Stop() })
		}
	}
	startTimers()
	p, err := s.NewProducer(context.Background(), oncelog.ProducerOptions{})
	succeed(t, err)
	startTimers()
	forgotten := weak.Make(p)
	for deadline := time.Now().Add(10 * time.Second); forgotten.Value() != nil; time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("the producer is not collected")
		}
		runtime.GC()
	}
}

// Two batches are lost with their topic before the store is closed.
func TestStore_CloseReportsUnseenLoss(t *testing.T) {
	ctx := t.Context()
	for name, c := range map[string]struct {
		waits          int
		flush, wantErr bool
	}{
		"nothing seen":   {wantErr: true},
		"one batch seen": {waits: 1, wantErr: true},
		"both seen":      {waits: 2},
		"flushed":        {flush: true},
	} {
		s := newStore(t, 2, oncelog.Options{Manual: true}) // It flushes nothing in the background.
		p := must(s.NewProducer(ctx, oncelog.ProducerOptions{Linger: -1}))
		acks := []oncelog.Ack{must(p.SendTo(ctx, partition(0), message("", "lost"))), must(p.SendTo(ctx, partition(1), message("", "lost")))}
		succeed(t, s.DeleteTopic(ctx, "t"))
		for i, ack := range acks {
			for range 2 { // A second Wait does not count for another batch.
				if i < c.waits && errorOf(ack.Wait(ctx)) == nil {
					t.Fatal("the record was stored")
				}
			}
		}
		if c.flush && p.Flush(ctx) == nil {
			t.Fatal("the records were stored")
		}
		forgotten := weak.Make(p)
		for deadline := time.Now().Add(10 * time.Second); forgotten.Value() != nil; time.Sleep(time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatal("the producer is not collected")
			}
			runtime.GC()
		}
		if err := s.Close(ctx); (err != nil) != c.wantErr {
			t.Errorf("%s: %v", name, err)
		}
		succeed(t, s.Close(ctx))
	}
}

func TestStore_TopicDefaultsAreACopy(t *testing.T) {
	s := newStore(t, 1, oncelog.Options{})
	succeed(t, owner.Inside(s).Configure(t.Context(), oncelog.KafkaOptions{Defaults: map[string]string{"retention.ms": "5000000"}}))
	clear(owner.Inside(s).TopicDefaults().Static)
	if got := owner.Inside(s).TopicDefaults().Static["retention.ms"]; got != "5000000" {
		t.Errorf("retention.ms is %q", got)
	}
}

func TestPartition_EpochsAreACopy(t *testing.T) {
	s := newStore(t, 1, oncelog.Options{})
	mustAppend(t, s, partition(0), "intact")
	epochs, err := findPartition(t, s, 0).Epochs()
	succeed(t, err)
	epochs[0].Epoch, epochs[0].Start = 7, 7
	if epoch, err := findPartition(t, s, 0).EpochFor(0); epoch != 0 || err != nil {
		t.Errorf("the record has the epoch %d: %v", epoch, err)
	}
	wantStored(t, s, "intact")
}
