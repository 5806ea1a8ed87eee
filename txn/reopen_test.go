package txn

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log"
)

// shorten replaces the transaction log by one with only its first n batches, as it can be
// after reopening.
func (b *bed) shorten(n int) {
	b.t.Helper()
	old := b.logs[stateLog]
	var raw []byte
	f, err := old.Read(0, log.ReadOptions{Replica: true})
	if err != nil {
		b.t.Fatal(err)
	}
	for v := range f.Batches() {
		if n--; n < 0 {
			break
		}
		raw = append(raw, v...)
	}
	f.Close()
	if err := old.Abandon(); err != nil {
		b.t.Fatal(err)
	}
	b.fs = vfs.NewMem()
	b.openLog(stateLog)
	if _, err := b.logs[stateLog].AppendReplica(ctx, raw, log.ReplicaOptions{}); err != nil {
		b.t.Fatal(err)
	}
}

// TestLogReopened: after reopening, the content of the transaction log determines the
// state.
func TestLogReopened(t *testing.T) {
	b := newBed(t, Options{})
	p := b.init("x")                       // record 0
	b.mustSend("x", p, part("t", 0), 0, 1) // 1
	next := b.mustEnd("x", p, true)        // 2, 3
	b.init("y")                            // 4
	b.shorten(4)
	if _, err := b.c.Describe(ctx, "y"); !errors.Is(err, ErrUnknownID) {
		t.Errorf("y was lost: %v", err)
	}
	if b.state("x") != CompleteCommit {
		t.Errorf("x is %s", b.state("x"))
	}
	// If the completion record is lost, the transaction is completed again without second
	// markers.
	b.shorten(3)
	if b.state("x") != CompleteCommit || b.logs[part("t", 0)].Frontiers().LogEnd != 2 {
		t.Errorf("x is %s, t-0 ends at %d", b.state("x"), b.logs[part("t", 0)].Frontiers().LogEnd)
	}
	b.mustSend("x", next, part("t", 0), 0, 1)
	b.mustEnd("x", next, false)
	b.wantStable()
}

// TestLogReopenedUnderWay: a decision that is being written when the log is reopened
// fails, and has no effect on the state or the new log.
func TestLogReopenedUnderWay(t *testing.T) {
	b := newBed(t, Options{})
	p := b.init("x")
	b.mustSend("x", p, part("t", 0), 0, 1)
	b.barrier = func(set []topic.Partition) error {
		b.barrier = nil
		b.shorten(2)
		return nil
	}
	_, err := b.end("x", p, true)
	b.want(err, ErrUnavailable, "end")
	b.want(err, log.ErrClosed, "end")
	if ClassOf(err) != ClassRetriable || b.state("x") != Ongoing {
		t.Errorf("class %s, x is %s", ClassOf(err), b.state("x"))
	}
	if end := b.logs[stateLog].Frontiers().LogEnd; end != 2 {
		t.Errorf("the log ends at %d", end)
	}
	b.mustEnd("x", p, true)
	b.wantVisible(part("t", 0), "0")
}

// TestLogReopenedWhileCompleting: if the log is reopened during a completion, the new log
// gets exactly one completion record.
func TestLogReopenedWhileCompleting(t *testing.T) {
	b := newBed(t, Options{})
	p := b.init("x")
	b.mustSend("x", p, part("t", 0), 0, 1)
	calls := 0
	b.barrier = func(set []topic.Partition) error {
		if calls++; calls == 3 { // after the markers
			b.shorten(3)
		}
		return nil
	}
	_, err := b.c.End(ctx, "x", p, EndOptions{Commit: true, TV2: true, Async: true})
	b.want(err, nil, "end")
	b.c.Work(ctx)
	if b.state("x") != CompleteCommit {
		t.Errorf("x is %s", b.state("x"))
	}
	if end := b.logs[stateLog].Frontiers().LogEnd; end != 4 {
		t.Errorf("the transaction log ends at %d", end)
	}
	if end := b.logs[part("t", 0)].Frontiers().LogEnd; end != 2 {
		t.Errorf("t-0 ends at %d", end)
	}
	next, err := b.end("x", p, true)
	if b.want(err, nil, "end again"); next.Epoch != 1 {
		t.Errorf("answered with %+v", next)
	}
}

// TestMarkersAreThere: all markers of a decided transaction exist, but its completion was
// lost. No marker is written again, and the next transaction of the producer is not
// affected.
func TestMarkersAreThere(t *testing.T) {
	for _, tv2 := range []bool{false, true} {
		b := newBed(t, Options{})
		p := b.init("x")
		l := b.logs[part("t", 0)]
		if err := b.c.AddPartitions(ctx, "x", p, []topic.Partition{part("t", 0)}); err != nil {
			t.Fatal(err)
		}
		b.smuggle(p, part("t", 0), 0)
		next, err := b.c.End(ctx, "x", p, EndOptions{Commit: true, TV2: tv2})
		if err != nil {
			t.Fatal(err)
		}
		if tv2 {
			b.smuggle(next, part("t", 0), 0)
		}
		b.c.Close()
		b.shorten(3)
		b.open()
		b.wantStable()
		b.wantVisible(part("t", 0), "0")
		if end := l.Frontiers().LogEnd; !tv2 && end != 2 || tv2 && end != 4 {
			t.Errorf("version 2 %t: t-0 ends at %d", tv2, end)
		}
	}
}

// TestCompletedOnce: only one goroutine at a time completes a transaction. A second one
// could write the completion of the next transaction.
func TestCompletedOnce(t *testing.T) {
	b := newBed(t, Options{})
	p := b.init("x")
	b.mustSend("x", p, part("t", 0), 0, 1)
	b.barrier = func([]topic.Partition) error {
		b.c.completeUnattended(ctx, "x", true)
		return nil
	}
	b.mustEnd("x", p, true)
	if end := b.logs[stateLog].Frontiers().LogEnd; end != 4 {
		t.Errorf("the transaction log ends at %d", end)
	}
}

// TestWriteFails: after a write with an unknown outcome, nothing is decided until the log
// is reopened. Its content determines the outcome.
func TestWriteFails(t *testing.T) {
	broken := errors.New("I/O error")
	for _, written := range []bool{false, true} {
		b := newBed(t, Options{})
		p := b.init("x")
		b.mustSend("x", p, part("t", 0), 0, 1)
		armed := false
		mem := b.fs
		effect := faultfs.Fail
		if written {
			effect = faultfs.Torn // with random sectors
		}
		faulty := faultfs.New(mem, faultfs.Plan{Faults: []faultfs.Fault{{
			Kinds: []faultfs.Kind{faultfs.Write}, Match: func(faultfs.Op) bool { return armed }, Effect: effect, Err: broken, Rand: rand.New(ones{}),
		}}})
		b.reopenState(faulty)
		if b.state("x") != Ongoing {
			t.Fatalf("x is %s", b.state("x"))
		}
		armed = true
		_, err := b.end("x", p, true)
		b.want(err, ErrOutcomeUnknown, "end")
		b.want(err, broken, "end")
		_, err = b.end("x", p, true)
		b.want(err, ErrUnavailable, "end before it is open again")
		if errors.Is(err, log.ErrOutcomeUnknown) {
			t.Errorf("it is not known whether it is refused: %v", err)
		}
		_, err = b.c.InitProducerID(ctx, "x", InitOptions{})
		b.want(err, ErrUnavailable, "init before it is open again")
		b.reopenState(mem)
		want := Ongoing
		if written {
			want = CompleteCommit
		}
		if b.state("x") != want {
			t.Errorf("written %t: x is %s", written, b.state("x"))
		}
		if next, err := b.end("x", p, true); err != nil || next.Epoch != 1 {
			t.Errorf("written %t: end answers %+v, %v", written, next, err)
		}
		b.wantVisible(part("t", 0), "0")
		b.wantStable()
	}
}

// ones is a random source with the largest values.
type ones struct{}

func (ones) Uint64() uint64 { return 1<<64 - 1 }

// reopenState reopens the transaction log on another file system.
func (b *bed) reopenState(over vfs.FS) {
	b.t.Helper()
	_ = b.logs[stateLog].Abandon()
	l, err := owner.Inside(&log.Options{FS: over, Dir: stateLog.String(), Partition: stateLog, Now: b.o.Now, Config: log.Config{Durability: cmp.Or(b.level, log.DurabilityOS)}}).Load()
	if err == nil {
		_, err = owner.Inside(l).Recover(context.Background())
	}
	if err != nil {
		b.t.Fatal(err)
	}
	b.logs[stateLog] = l
	b.t.Cleanup(func() { l.Abandon() })
}

// TestBarriers: the coordinator calls Barrier before each record that depends on earlier
// ones, and does not write the record if that fails.
func TestBarriers(t *testing.T) {
	b := newBed(t, Options{})
	p := b.init("x")
	var asked [][]topic.Partition
	var ends []int64
	var fail error
	b.barrier = func(set []topic.Partition) error {
		asked = append(asked, slices.Clone(set))
		ends = append(ends, b.logs[stateLog].Frontiers().LogEnd)
		return fail
	}
	b.mustSend("x", p, part("t", 0), 0, 1)
	b.mustSend("x", p, part("t", 1), 0, 1)
	b.mustEnd("x", p, true)
	for i, want := range []struct {
		set []topic.Partition
		end int64 // end of the transaction log at that time
	}{
		{[]topic.Partition{stateLog}, 2},                             // Ongoing, before data of t-0
		{[]topic.Partition{stateLog}, 3},                             // Ongoing, before data of t-1
		{[]topic.Partition{part("t", 0), part("t", 1), stateLog}, 3}, // data, before the decision
		{[]topic.Partition{stateLog}, 4},                             // the decision, before markers
		{[]topic.Partition{part("t", 0), part("t", 1), stateLog}, 4}, // markers, before the completion
	} {
		if i >= len(asked) || !slices.Equal(asked[i], want.set) || ends[i] != want.end {
			t.Errorf("barrier %d: of %v at %v, want %v at %d", i, asked, ends, want.set, want.end)
		}
	}
	p = b.current("x")
	b.mustSend("x", p, part("t", 0), 0, 1)
	fail = errors.New("no flush")
	before := b.logs[stateLog].Frontiers().LogEnd
	_, err := b.end("x", p, true)
	b.want(err, ErrUnavailable, "commit")
	b.want(err, fail, "commit")
	if end := b.logs[stateLog].Frontiers().LogEnd; end != before || b.state("x") != Ongoing {
		t.Errorf("the transaction log grew from %d to %d, x is %s", before, end, b.state("x"))
	}
	// Adding partitions fails if their record cannot be ordered, also if the call is
	// repeated.
	for range 2 {
		b.want(b.c.Enlist(ctx, "x", p, []topic.Partition{part("t", 3)}), ErrUnavailable, "add")
	}
	fail = nil
	b.mustEnd("x", p, true)
}

// TestAddToPartitionsThatDoNotServe: adding an unavailable partition returns a retriable
// error. A deleted partition is unknown.
func TestAddToPartitionsThatDoNotServe(t *testing.T) {
	b := newBed(t, Options{})
	p := b.init("x")
	b.serve(part("t", 1), log.ErrLatched)
	err := b.c.AddPartitions(ctx, "x", p, []topic.Partition{part("t", 0), part("t", 1)})
	b.want(err, ErrUnavailable, "add")
	if ClassOf(err) != ClassRetriable || b.state("x") != Empty {
		t.Errorf("class %s, x is %s", ClassOf(err), b.state("x"))
	}
}

// TestLogReopenedReadOnly: a read-only coordinator completes no transaction, even after
// the log is reopened.
func TestLogReopenedReadOnly(t *testing.T) {
	b := newBed(t, Options{})
	p := b.init("x")
	b.mustSend("x", p, part("t", 0), 0, 1)
	b.serve(part("t", 0), errors.New("not now"))
	if _, err := b.c.End(ctx, "x", p, EndOptions{Commit: true, TV2: true, Async: true}); err != nil {
		t.Fatal(err)
	}
	b.c.Close()
	b.serve(part("t", 0), nil)
	b.o.ReadOnly = true
	b.open()
	b.reopenState(b.fs)
	if b.state("x") != PrepareCommit || b.logs[part("t", 0)].Frontiers().LogEnd != 1 {
		t.Errorf("x is %s, t-0 ends at %d", b.state("x"), b.logs[part("t", 0)].Frontiers().LogEnd)
	}
}
