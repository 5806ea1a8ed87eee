package store

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/txn"
)

func committed(t *testing.T, s *oncelog.Store, group string, stable bool, tp oncelog.TopicPartition) (int64, error) {
	t.Helper()
	found, err := s.Groups().Fetch(t.Context(), nil, group, []oncelog.TopicPartition{tp}, stable)
	if err != nil {
		t.Fatal(err)
	}
	return found[0].Offset, found[0].Err
}

func wantCommitted(t *testing.T, s *oncelog.Store, group string, tp oncelog.TopicPartition, want int64) {
	t.Helper()
	if got, err := committed(t, s, group, true, tp); err != nil || got != want {
		t.Errorf("%s of %s: %d, %v, want %d", tp, group, got, err, want)
	}
}

// TestGroups_OffsetsInTransaction checks that offsets in a transaction apply when it is
// committed, never if it is aborted, and are unstable until then, also over a restart and a
// crash.
func TestGroups_OffsetsInTransaction(t *testing.T) {
	mem := oncelog.NewMemFS()
	s := newStore(t, 2, oncelog.Options{FS: mem})
	ctx, tp := t.Context(), partition(0)
	if err := s.Groups().Commit(ctx, "g", []oncelog.OffsetCommit{oncelog.OffsetOf(tp, 5)}, oncelog.CommitOptions{}); err != nil {
		t.Fatal(err)
	}
	wantCommitted(t, s, "g", tp, 5)
	wantCommitted(t, s, "g", partition(1), -1)
	wantCommitted(t, s, "other", tp, -1)

	p := newProducer(t, s, oncelog.ProducerOptions{TransactionalID: "id"})
	begin := func(offset int64) *oncelog.Txn {
		t.Helper()
		tx, err := p.Begin(ctx)
		if err == nil {
			_, err = tx.Send(ctx, "t", message("", "x"))
		}
		if err == nil {
			err = tx.SendOffsets(ctx, "g", oncelog.OffsetOf(tp, offset))
		}
		if err != nil {
			t.Fatal(err)
		}
		if _, err := committed(t, s, "g", true, tp); !errors.Is(err, oncelog.ErrUnstable) {
			t.Errorf("while it is open: %v", err)
		}
		if _, err := s.NewReader(oncelog.ReaderOptions{Topic: "t", Group: "g"}); !errors.Is(err, oncelog.ErrUnstable) || oncelog.ClassOf(err) != oncelog.ClassRetriable {
			t.Errorf("a reader of the group: %v", err)
		}
		return tx
	}
	tx := begin(7)
	if got, err := committed(t, s, "g", false, tp); got != 5 || err != nil {
		t.Errorf("not stable: %d, %v", got, err)
	}
	if err := tx.Commit(ctx); err != nil {
		t.Fatal(err)
	}
	wantCommitted(t, s, "g", tp, 7)
	if err := begin(9).Abort(ctx); err != nil {
		t.Fatal(err)
	}
	wantCommitted(t, s, "g", tp, 7)

	// A plain commit after an offset of a transaction replaces it, even if the transaction is
	// committed later.
	tx = begin(11)
	if err := s.Groups().Commit(ctx, "g", []oncelog.OffsetCommit{oncelog.OffsetOf(tp, 20)}, oncelog.CommitOptions{}); err != nil {
		t.Fatal(err)
	}
	if err := tx.Commit(ctx); err != nil {
		t.Fatal(err)
	}
	wantCommitted(t, s, "g", tp, 20)

	// After a crash during the transaction, the next producer of the id aborts it.
	begin(30)
	if err := s.Sync(ctx); err != nil {
		t.Fatal(err)
	}
	for name, left := range map[string]*oncelog.MemFS{"killed": mem.KillClone(), "power lost": mem.CrashClone(vfs.CrashOptions{})} {
		again, err := oncelog.Open("data", oncelog.Options{FS: left})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := committed(t, again, "g", true, tp); !errors.Is(err, oncelog.ErrUnstable) {
			t.Errorf("%s: %v", name, err)
		}
		newProducer(t, again, oncelog.ProducerOptions{TransactionalID: "id"})
		wantCommitted(t, again, "g", tp, 20)
		if err := again.Close(ctx); err != nil {
			t.Fatal(err)
		}
		again, err = oncelog.Open("data", oncelog.Options{FS: left})
		if err != nil {
			t.Fatal(err)
		}
		wantCommitted(t, again, "g", tp, 20)
		if err := again.Close(ctx); err != nil {
			t.Fatal(err)
		}
	}
}

// TestGroups_InvalidCommit checks that nothing is committed together with an invalid offset.
func TestGroups_InvalidCommit(t *testing.T) {
	s := newStore(t, 1, oncelog.Options{})
	tp, none := partition(0), oncelog.TopicPartition{Topic: "none"}
	long := oncelog.OffsetOf(tp, 1)
	long.Metadata = strings.Repeat("m", 4097)
	for _, c := range []struct {
		group string
		bad   oncelog.OffsetCommit
		want  error
	}{
		{"g", oncelog.OffsetOf(none, 1), oncelog.ErrUnknownPartition},
		{"g", long, oncelog.ErrMetadataTooLong},
		{"g", oncelog.OffsetOf(tp, -1), oncelog.ErrInvalidCommit},
		{"g", oncelog.OffsetCommit{Partition: tp, LeaderEpoch: -2}, oncelog.ErrInvalidCommit},
		{strings.Repeat("g", 1<<15), oncelog.OffsetOf(tp, 1), oncelog.ErrInvalidGroup},
	} {
		err := s.Groups().Commit(t.Context(), c.group, []oncelog.OffsetCommit{oncelog.OffsetOf(tp, 3), c.bad}, oncelog.CommitOptions{})
		if !errors.Is(err, c.want) {
			t.Errorf("got %v, want %v", err, c.want)
		}
		wantCommitted(t, s, "g", tp, -1)
	}
}

// TestGroups_NegativeOffsetOfClient: it replaces the group's offset, and readers and pipelines start as without one.
func TestGroups_NegativeOffsetOfClient(t *testing.T) {
	for _, offset := range []int64{-1, -2, math.MinInt64} {
		s, tp := newStore(t, 1, oncelog.Options{}), partition(0)
		mustAppend(t, s, tp, "a", "b", "c")
		for _, next := range []int64{2, offset} {
			at, errs := owner.Inside(s.Groups()).Publish(t.Context(), "g", []oncelog.OffsetCommit{oncelog.OffsetOf(tp, next)})
			if errs == nil {
				errs = s.Await(t.Context(), []oncelog.Position{at}, oncelog.DurabilityDefault)
			}
			if errs != nil {
				t.Fatalf("offset %d: %v", next, errs)
			}
		}
		wantCommitted(t, s, "g", tp, offset)
		r := newReader(t, s, oncelog.ReaderOptions{Topic: "t", Group: "g", Start: oncelog.AtOffset(1)})
		wantRecords(t, r, "0:1=b", "0:2=c")
		if err := r.ToCommitted(t.Context()); err != nil {
			t.Fatal(err)
		}
		wantRecords(t, r, "0:1=b", "0:2=c")

		seen := ""
		err := s.RunPipeline(t.Context(), oncelog.PipelineOptions{Group: "g", Topic: "t", StopAtEnd: true},
			func(_ context.Context, r *oncelog.Record, _ *oncelog.Output) error {
				seen += string(r.Value)
				return nil
			})
		if err != nil || seen != "abc" {
			t.Errorf("offset %d: the pipeline reads %q, %v; want all records", offset, seen, err)
		}
		wantCommitted(t, s, "g", tp, 3)

		commit := oncelog.TransactionalCommit{Group: "g", TransactionalID: "id", Offsets: []oncelog.OffsetCommit{oncelog.OffsetOf(tp, offset)}}
		if commit.Producer, err = s.Transactions().InitProducerID(t.Context(), "id", txn.InitOptions{}); err != nil {
			t.Fatal(err)
		}
		if err := s.Groups().CommitTransactional(t.Context(), commit); !errors.Is(err, oncelog.ErrInvalidCommit) {
			t.Errorf("CommitTransactional of offset %d: %v, want ErrInvalidCommit", offset, err)
		}
		wantCommitted(t, s, "g", tp, 3)
	}
}

// TestTxn_OffsetsRefused: a transaction whose offsets were refused cannot be committed, because
// its input would be processed again although its output exists.
func TestTxn_OffsetsRefused(t *testing.T) {
	s := newStore(t, 1, oncelog.Options{})
	p := newProducer(t, s, oncelog.ProducerOptions{TransactionalID: "id"})
	tx, err := p.Begin(t.Context())
	if err == nil {
		_, err = tx.Send(t.Context(), "t", message("", "x"))
	}
	if err != nil {
		t.Fatal(err)
	}
	long := oncelog.OffsetOf(partition(0), 1)
	long.Metadata = strings.Repeat("m", 4097)
	if err := tx.SendOffsets(t.Context(), "g", long); !errors.Is(err, oncelog.ErrMetadataTooLong) {
		t.Errorf("offsets: %v", err)
	}
	if err := tx.Commit(t.Context()); !errors.Is(err, oncelog.ErrAbortNeeded) || !errors.Is(err, oncelog.ErrMetadataTooLong) {
		t.Errorf("commit: %v", err)
	}
	if err := tx.Abort(t.Context()); err != nil {
		t.Error(err)
	}
	if got := valuesOf(t, s, oncelog.ReadCommitted); len(got) > 0 {
		t.Errorf("shown are %q", got)
	}
}

// TestGroups lists, describes and deletes groups, including pending offsets.
func TestGroups(t *testing.T) {
	s := newStore(t, 2, oncelog.Options{})
	ctx := t.Context()
	for _, g := range []string{"b", "a"} {
		if err := s.Groups().Commit(ctx, g, []oncelog.OffsetCommit{oncelog.OffsetOf(partition(1), 4), oncelog.OffsetOf(partition(0), 3)}, oncelog.CommitOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	p := newProducer(t, s, oncelog.ProducerOptions{TransactionalID: "id"})
	tx, err := p.Begin(ctx)
	if err == nil {
		err = errors.Join(tx.SendOffsets(ctx, "c", oncelog.OffsetOf(partition(0), 8)), s.Sync(ctx))
	}
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	list, err := s.Groups().List(ctx)
	for _, g := range list {
		names = append(names, g.Name)
	}
	if err != nil || !slices.Equal(names, []string{"a", "b", "c"}) {
		t.Errorf("groups are %v, %v", names, err)
	}
	d, err := s.Groups().Describe(ctx, "a")
	if err != nil || len(d.Committed) != 2 || d.Committed[1].Offset != 4 {
		t.Errorf("a is %+v, %v", d, err)
	}
	d, err = s.Groups().Describe(ctx, "c")
	if err != nil || len(d.Committed) != 0 || len(d.Pending) != 1 || d.Pending[0].Offset != 8 {
		t.Errorf("c is %+v, %v", d, err)
	}
	if n, err := s.Groups().DeleteOffsets(ctx, "a", []oncelog.TopicPartition{partition(1)}); n != 1 || err != nil {
		t.Fatal(n, err)
	}
	wantCommitted(t, s, "a", partition(1), -1)
	wantCommitted(t, s, "a", partition(0), 3)
	for _, g := range []string{"a", "c"} {
		if err := s.Groups().Delete(ctx, g); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.Groups().Delete(ctx, "a"); !errors.Is(err, oncelog.ErrUnknownGroup) {
		t.Errorf("delete it again: %v", err)
	}
	if err := tx.Commit(ctx); err != nil {
		t.Fatal(err)
	}
	wantCommitted(t, s, "c", partition(0), -1)
	if err := s.DeleteTopic(ctx, "t"); err != nil {
		t.Fatal(err)
	}
	if d, err := s.Groups().Describe(ctx, "b"); !errors.Is(err, oncelog.ErrUnknownGroup) {
		t.Errorf("b is %+v, %v", d, err)
	}
}

// TestReader_ToCommitted checks that after an abort the reader returns to the start of the
// transaction's input.
func TestReader_ToCommitted(t *testing.T) {
	s := newStore(t, 1, oncelog.Options{})
	mustAppend(t, s, partition(0), "a", "b", "c")
	p := newProducer(t, s, oncelog.ProducerOptions{TransactionalID: "id"})
	r := newReader(t, s, oncelog.ReaderOptions{Topic: "t", Group: "g", Start: oncelog.AtOffset(1)})
	step := func(want string, end func(*oncelog.Txn) error) {
		t.Helper()
		tx, err := p.Begin(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		record, err := r.Next(t.Context())
		if err != nil || string(record.Value) != want {
			t.Fatalf("read %q, %v, want %q", record.Value, err, want)
		}
		if err := tx.SendOffsets(t.Context(), "g", r.Offsets()...); err != nil {
			t.Fatal(err)
		}
		if err := end(tx); err != nil {
			t.Fatal(err)
		}
		if err := r.ToCommitted(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	abort := func(tx *oncelog.Txn) error { return tx.Abort(t.Context()) }
	commit := func(tx *oncelog.Txn) error { return tx.Commit(t.Context()) }
	step("b", abort)
	step("b", commit)
	step("c", abort)
	step("c", commit)
	if caught, err := r.CaughtUp(); !caught || err != nil {
		t.Errorf("caught up %t, %v", caught, err)
	}
	if err := newReader(t, s, oncelog.ReaderOptions{Topic: "t"}).ToCommitted(t.Context()); !errors.Is(err, oncelog.ErrInvalidGroup) {
		t.Errorf("without a group: %v", err)
	}
}

// TestReader_ToCommittedFromLatest checks that records added since the reader was created are
// read again if nothing was committed yet.
func TestReader_ToCommittedFromLatest(t *testing.T) {
	s := memStore(t, 1)
	appendValues(t, s, 0, "old")
	for _, start := range []oncelog.Start{oncelog.Latest(), oncelog.AtTime(time.Now().Add(time.Hour))} {
		r := newReader(t, s, oncelog.ReaderOptions{Topic: "t", Group: "g", Start: start})
		before := r.Offsets()[0].Offset
		appendValues(t, s, 0, "new")
		for range 2 {
			wantRecords(t, r, fmt.Sprintf("0:%d=new", before))
			if err := r.ToCommitted(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// TestGroups_StoreClosed checks that a closed store returns ErrClosed and not an empty result.
func TestGroups_StoreClosed(t *testing.T) {
	for _, used := range []bool{false, true} {
		s := newStore(t, 1, oncelog.Options{})
		g, list := s.Groups(), []oncelog.TopicPartition{partition(0)}
		commit := func() error {
			return g.Commit(t.Context(), "g", []oncelog.OffsetCommit{oncelog.OffsetOf(partition(0), 1)}, oncelog.CommitOptions{})
		}
		if used {
			if err := commit(); err != nil {
				t.Fatal(err)
			}
		}
		if err := s.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
		for name, do := range map[string]func() error{
			"commit":         commit,
			"fetch":          func() error { _, err := g.Fetch(t.Context(), nil, "g", list, true); return err },
			"fetch all":      func() error { _, err := g.FetchAll(t.Context(), nil, "g", false); return err },
			"list":           func() error { _, err := g.List(t.Context()); return err },
			"describe":       func() error { _, err := g.Describe(t.Context(), "g"); return err },
			"delete":         func() error { return g.Delete(t.Context(), "g") },
			"delete offsets": func() error { _, err := g.DeleteOffsets(t.Context(), "g", list); return err },
			"expire":         func() error { _, err := g.Expire(t.Context()); return err },
		} {
			if err := do(); !errors.Is(err, oncelog.ErrClosed) {
				t.Errorf("%s, committed before %t: got %v, want ErrClosed", name, used, err)
			}
		}
	}
}

// TestGroups_InvalidGroupInTransaction checks that an invalid name is refused before the
// transaction is changed.
func TestGroups_InvalidGroupInTransaction(t *testing.T) {
	s := newStore(t, 1, oncelog.Options{})
	identity, err := s.Transactions().InitProducerID(t.Context(), "id", txn.InitOptions{})
	if err != nil {
		t.Fatal(err)
	}
	for _, group := range []string{"", strings.Repeat("g", 1<<15)} {
		for _, verify := range []bool{false, true} {
			err := s.Groups().CommitTransactional(t.Context(), oncelog.TransactionalCommit{
				Group: group, TransactionalID: "id", Producer: identity, Verify: verify, Offsets: []oncelog.OffsetCommit{oncelog.OffsetOf(partition(0), 1)},
			})
			if !errors.Is(err, oncelog.ErrInvalidGroup) {
				t.Errorf("%d bytes, verify %t: got %v, want ErrInvalidGroup", len(group), verify, err)
			}
		}
	}
	if d, err := s.Transactions().Describe(t.Context(), "id"); err != nil || d.State != txn.Empty || len(d.Partitions) > 0 {
		t.Errorf("got %+v, %v, want no transaction", d, err)
	}
}

// An offset with a time of its own has an old version, which the next offsets of its partition must not take.
func TestGroups_CommitAfterOffsetWithExpiry(t *testing.T) {
	ctx, s := t.Context(), newStore(t, 1, oncelog.Options{})
	first := oncelog.OffsetOf(partition(0), 1)
	first.ExpireMs = time.Now().Add(time.Hour).UnixMilli()
	for _, c := range []oncelog.OffsetCommit{first, {Partition: partition(0), Offset: 2, LeaderEpoch: 7}} {
		succeed(t, s.Groups().Commit(ctx, "g", []oncelog.OffsetCommit{c}, oncelog.CommitOptions{}))
		got, err := s.Groups().FetchAll(ctx, nil, "g", false)
		if err != nil || got[0].Offset != c.Offset || got[0].LeaderEpoch != c.LeaderEpoch {
			t.Fatalf("after the commit of %+v, the group has %+v, %v", c, got, err)
		}
	}
}
