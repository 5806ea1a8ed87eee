package txn

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/producerstate"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/log"
)

// TestWriteMarkers (42 to 46, 86): WriteMarkers returns a separate result for each
// partition.
func TestWriteMarkers(t *testing.T) {
	b := newBed(t, Options{})
	p := producer(17, 3) // of no transactional id
	b.smuggle(p, part("t", 0), 0)
	b.smuggle(p, part("t", 1), 0)
	marker := func(epoch int16, coordinator int32, tv2 bool, list ...topic.Partition) MarkerRequest {
		return MarkerRequest{Producer: producer(17, epoch), CoordinatorEpoch: coordinator, Timestamp: at0, TV2: tv2, Partitions: list}
	}
	for _, c := range []struct {
		name    string
		request MarkerRequest
		want    []error
	}{
		{"43 older epoch", marker(2, 0, false, part("t", 0)), []error{producerstate.ErrInvalidProducerEpoch}},
		{"44 same epoch, open", marker(3, 0, true, part("t", 0)), []error{producerstate.ErrInvalidProducerEpoch}},
		{"43 same epoch, epoch stays", marker(3, 5, false, part("t", 0), part("u", 0)), []error{nil, ErrPartitionGone}},
		{"42 older coordinator", marker(3, 4, false, part("t", 0)), []error{producerstate.ErrCoordinatorFenced}},
		{"42 same coordinator", marker(4, 5, true, part("t", 0), part("t", 1)), []error{nil, nil}},
		{"44, 45 once more", marker(4, 5, true, part("t", 0), part("t", 1)), []error{nil, nil}},
		{"46 nothing was written", marker(9, 0, true, part("t", 2)), []error{nil}},
		{"46 then older is fenced", marker(8, 0, true, part("t", 2)), []error{producerstate.ErrInvalidProducerEpoch}},
	} {
		answers := b.c.WriteMarkers(ctx, []MarkerRequest{c.request})
		for i, want := range c.want {
			b.want(answers[0][i], want, c.name)
		}
	}
	b.wantStable()
	for tp, want := range map[topic.Partition]int64{part("t", 0): 3, part("t", 1): 2, part("t", 2): 1} {
		if end := b.logs[tp].Frontiers().LogEnd; end != want {
			t.Errorf("%s ends at %d, want %d", tp, end, want)
		}
	}
	if found, err := b.logs[part("t", 0)].Aborted(0, 10); err != nil || len(found) != 1 {
		t.Errorf("aborted in t-0: %+v, %v", found, err)
	}
}

// An operator aborts a transaction in one partition, although its producer is alive and goes on writing.
func TestWriteMarkers_CutTransactionCannotCommit(t *testing.T) {
	for _, tv2 := range []bool{false, true} {
		b := newBed(t, Options{})
		p := b.init("x")
		first, second := part("t", 0), part("t", 1)
		b.mustSend("x", p, first, 0, 1)
		b.mustSend("x", p, second, 0, 1)
		abort := MarkerRequest{Producer: p, Timestamp: at0, Partitions: []topic.Partition{second}}
		b.want(b.c.WriteMarkers(ctx, []MarkerRequest{abort})[0][0], nil, "the marker")
		b.mustSend("x", p, second, 1, 1)
		b.crash()
		b.mustSend("x", p, part("t", 2), 0, 1)

		_, err := b.c.Prepare(ctx, "x", p, PrepareOptions{})
		b.want(err, ErrNotInTransaction, "Prepare")
		_, err = b.c.End(ctx, "x", p, EndOptions{Commit: true, TV2: tv2})
		b.want(err, ErrNotInTransaction, "the commit")
		p = b.mustEnd("x", p, false)
		b.wantVisible(first)
		b.wantVisible(second)

		// A marker in a partition in which the transaction has no records takes nothing from it.
		b.mustSend("x", p, first, 0, 1)
		b.want(b.c.Enlist(ctx, "x", p, []topic.Partition{second}), nil, "Enlist")
		abort.Producer = p
		b.want(b.c.WriteMarkers(ctx, []MarkerRequest{abort})[0][0], nil, "the second marker")
		b.mustEnd("x", p, true)
		b.wantVisible(first, "0")
	}
}

// A marker that would give a part of a transaction another outcome is refused, and so is an outdated one.
// Neither keeps the transaction from committing.
func TestWriteMarkers_RefusedMarkerLeavesTransactionWhole(t *testing.T) {
	b := newBed(t, Options{})
	b.init("x")
	p := b.init("x")
	first, second := part("t", 0), part("t", 1)
	b.mustSend("x", p, first, 0, 1)
	b.mustSend("x", p, second, 0, 1)
	write := func(p batch.Producer, commit, tv2 bool) error {
		r := MarkerRequest{Producer: p, Commit: commit, Timestamp: at0, TV2: tv2, Partitions: []topic.Partition{second}}
		return b.c.WriteMarkers(ctx, []MarkerRequest{r})[0][0]
	}
	b.want(write(p, true, false), ErrInvalidState, "the commit of one partition")
	b.want(write(producer(p.ID, p.Epoch-1), false, false), producerstate.ErrInvalidProducerEpoch, "an older epoch")
	b.want(write(p, false, true), producerstate.ErrInvalidProducerEpoch, "the same epoch with version 2")

	b.serve(second, log.ErrLatched)
	_, err := b.c.End(ctx, "x", p, EndOptions{Commit: true, TV2: true, Async: true})
	b.want(err, nil, "the commit")
	b.serve(second, nil)
	b.want(write(p, false, false), ErrInvalidState, "an abort after the decision")
	b.crash()
	b.wantVisible(first, "0")
	b.wantVisible(second, "0")
}

// TestMarkerBytes (50): the marker of a commit has the same bytes as Kafka's, except for
// offset and leader epoch.
func TestMarkerBytes(t *testing.T) {
	const want = "00000000000000000000004200000000029511fa900030000000000000018bcfe568000000018bcfe568000000000000000fa00001ffffffff000000012000000008000000010c00000000000700"
	b := newBed(t, Options{})
	if err := b.logs[stateLog].BeginEpoch(7); err != nil { // the coordinator epoch
		t.Fatal(err)
	}
	p := b.init("x")
	if err := b.c.Enlist(ctx, "x", p, []topic.Partition{part("t", 0)}); err != nil {
		t.Fatal(err)
	}
	b.mustEnd("x", p, true)
	f, err := b.logs[part("t", 0)].Read(0, log.ReadOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if got := f.Bytes(); string(got) != string(unhex(t, want)) {
		t.Errorf("%x, want %s", got, want)
	}
}

// TestEndFlushes: End at level fsync flushes by itself without delay, and everything is
// durable afterwards.
func TestEndFlushes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newLiveAt(t, Options{}, log.DurabilityFsync)
		p := b.init("x")
		start := time.Now()
		for i := range int32(3) {
			if err := b.c.Enlist(ctx, "x", p, []topic.Partition{part("t", i)}); err != nil {
				t.Fatal(err)
			}
		}
		b.mustEnd("x", p, true)
		if d := time.Since(start); d > 0 {
			t.Errorf("it took %v", d)
		}
		for _, tp := range []topic.Partition{stateLog, part("t", 0), part("t", 1), part("t", 2)} {
			if f := b.logs[tp].Frontiers(); f.Durable != f.LogEnd || f.HighWatermark != f.LogEnd || f.LogEnd == 0 {
				t.Errorf("%s: %+v", tp, f)
			}
		}
	})
}

// TestAnswersAreSafe: returned identities, decisions and descriptions survive every
// crash.
func TestAnswersAreSafe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newLiveAt(t, Options{}, log.DurabilityFsync)
		safe := func(what string, behind int64) { // records at the end that need not be durable
			t.Helper()
			if f := b.logs[stateLog].Frontiers(); f.Durable < f.LogEnd-behind {
				t.Errorf("%s: the transaction log is safe to %d of %d", what, f.Durable, f.LogEnd)
			}
		}
		open := func(p batch.Producer) {
			t.Helper()
			b.want(b.c.Enlist(ctx, "x", p, []topic.Partition{part("t", 0)}), nil, "add")
		}
		p := b.init("x")
		safe("an identity", 0)
		open(p)
		_, err := b.c.InitProducerID(ctx, "x", InitOptions{})
		b.want(err, ErrConcurrent, "init on an open transaction")
		safe("a fence", 1) // except its completion
		open(b.init("x"))
		b.want(b.c.Abort(ctx, "x"), nil, "abort")
		safe("an abort by hand", 1)
		p = b.init("x")
		open(p)
		b.state("x")
		safe("what was described", 0)
		_, err = b.c.End(ctx, "x", p, EndOptions{Commit: true, TV2: true, Async: true})
		b.want(err, nil, "end")
		safe("a decision", 1)
	})
}

// TestContextEnds: if the context ends during End, the outcome is reported as unknown,
// and the transaction is still completed.
func TestContextEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newLive(t, Options{})
		p := b.init("x")
		b.mustSend("x", p, part("t", 0), 0, 1)
		b.serve(part("t", 0), context.DeadlineExceeded)
		short, cancel := context.WithTimeout(ctx, time.Millisecond)
		defer cancel()
		_, err := b.c.End(short, "x", p, EndOptions{Commit: true, TV2: true})
		b.want(err, ErrOutcomeUnknown, "end")
		if ClassOf(err) != ClassUnknown {
			t.Errorf("its class is %s", ClassOf(err))
		}
		b.serve(part("t", 0), nil)
		if next := b.mustEndAgain("x", p); next != producer(4000, 1) {
			t.Errorf("asked again: %+v", next)
		}
		b.wantVisible(part("t", 0), "0")
	})
}

// mustEndAgain repeats End until it succeeds.
func (b *bed) mustEndAgain(id string, p batch.Producer) batch.Producer {
	b.t.Helper()
	if err := owner.Inside(b.c).Settle(ctx, id); err != nil {
		b.t.Fatal(err)
	}
	return b.mustEnd(id, p, true)
}
