package txn

import (
	"errors"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/log"
)

// These tests have transactions whose data survived a power loss while their records in
// the transaction log were lost, because the logs have different levels.

// smuggle appends to a partition without the coordinator.
func (b *bed) smuggle(p batch.Producer, tp topic.Partition, sequence int32) {
	b.t.Helper()
	l := b.logs[tp]
	g, _, err := l.Guard(p, sequence, true)
	if err == nil {
		err = b.write(l, p, sequence, 1, log.AppendOptions{Guard: g})
	}
	if err != nil {
		b.t.Fatal(err)
	}
}

// TestOrphanOfAnOpenTransaction: if the transaction log does not list one partition of an
// ongoing transaction, the whole transaction is aborted. A commit would include only a
// part of it.
func TestOrphanOfAnOpenTransaction(t *testing.T) {
	b := newBed(t, Options{})
	p := b.init("x")
	b.mustSend("x", p, part("t", 0), 0, 1)
	b.smuggle(p, part("t", 1), 0)
	b.crash()
	if got, want := b.current("x"), producer(4000, 1); b.state("x") != CompleteAbort || got != want {
		t.Errorf("x is %s with %+v, want it aborted with %+v", b.state("x"), got, want)
	}
	b.wantStable()
	b.wantVisible(part("t", 0))
	b.wantVisible(part("t", 1))
	_, err := b.end("x", p, true)
	b.want(err, ErrInvalidState, "commit")
	next, err := b.end("x", p, false)
	if b.want(err, nil, "abort"); next != producer(4000, 1) {
		t.Errorf("goes on as %+v", next)
	}
	b.mustSend("x", next, part("t", 1), 0, 1)
	b.mustEnd("x", next, true)
	b.wantVisible(part("t", 1), "0")
}

// TestOrphanAfterACommit: the producer's last known transaction was committed, and the
// next one is not in the transaction log. Its commit must not return the result of the
// last one.
func TestOrphanAfterACommit(t *testing.T) {
	b := newBed(t, Options{})
	p := b.init("x")
	b.mustSend("x", p, part("t", 0), 0, 1)
	p = b.mustEnd("x", p, true)
	b.smuggle(p, part("t", 1), 0)
	b.crash()
	b.wantStable()
	b.wantVisible(part("t", 1))
	_, err := b.end("x", p, true)
	b.want(err, ErrProducerFenced, "commit of what was aborted")
	if b.state("x") != Empty || b.current("x") != producer(4000, 2) {
		t.Errorf("x is %s with %+v", b.state("x"), b.current("x"))
	}
}

// TestOrphanAndHigherEpochs: the epoch is raised above that of every partition, because
// the next producer could not write there otherwise.
func TestOrphanAndHigherEpochs(t *testing.T) {
	b := newBed(t, Options{})
	p := b.init("x")
	b.mustSend("x", p, part("t", 2), 0, 1)
	p = b.mustEnd("x", p, true)
	higher := producer(p.ID, 9) // raised only by its client
	b.smuggle(higher, part("t", 2), 0)
	if _, err := b.logs[part("t", 2)].AppendMarker(ctx, batch.Marker{Producer: higher, Timestamp: at0}, log.MarkerOptions{}); err != nil {
		t.Fatal(err)
	}
	b.smuggle(p, part("t", 1), 0)
	b.crash()
	b.wantStable()
	if got := b.init("x"); got != producer(4000, 11) {
		t.Errorf("the next producer is %+v", got)
	}
	b.mustSend("x", b.current("x"), part("t", 2), 0, 1)
	// The same at the last epoch.
	b.mustEnd("x", b.current("x"), true)
	b.smuggle(producer(4000, 32766), part("t", 3), 0)
	b.crash()
	b.wantStable()
	if got := b.current("x"); got.ID == 4000 || got.Epoch != 0 {
		t.Errorf("then it is %+v", got)
	}
}

// TestOrphanOfAnOlderEpoch: an older transaction in a partition of the ongoing one is
// recognised as a different one.
func TestOrphanOfAnOlderEpoch(t *testing.T) {
	b := newBed(t, Options{})
	old := b.init("x")
	b.smuggle(old, part("t", 0), 0)
	p := b.init("x")
	if err := b.c.AddPartitions(ctx, "x", p, []topic.Partition{part("t", 0)}); err != nil {
		t.Fatal(err)
	}
	b.crash()
	b.wantStable()
	if b.state("x") != CompleteAbort {
		t.Errorf("x is %s", b.state("x"))
	}
}

// TestOrphanBesideADecision: a decided transaction that cannot be completed yet is not
// changed.
func TestOrphanBesideADecision(t *testing.T) {
	b := newBed(t, Options{})
	p := b.init("x")
	b.mustSend("x", p, part("t", 0), 0, 1)
	b.broken[part("t", 0)] = errors.New("not now")
	if _, err := b.c.End(ctx, "x", p, EndOptions{Commit: true, TV2: true, Async: true}); err != nil {
		t.Fatal(err)
	}
	b.smuggle(p, part("t", 1), 0)
	b.c.Close()
	b.open() // the partition is still not available
	if b.state("x") != PrepareCommit {
		t.Errorf("x is %s", b.state("x"))
	}
	b.wantVisible(part("t", 1))
	delete(b.broken, part("t", 0))
	b.c.Work(ctx)
	b.wantVisible(part("t", 0), "0")
	b.wantStable()
	b.mustSend("x", producer(4000, 1), part("t", 1), 0, 1)
}

// TestDecisionIsNoOrphan: a committed transaction without markers is not an orphan,
// although its data has the epoch before that of the decision.
func TestDecisionIsNoOrphan(t *testing.T) {
	b := newBed(t, Options{})
	p := b.init("x")
	b.mustSend("x", p, part("t", 0), 0, 1)
	b.barrier = func(set []topic.Partition) error {
		if set[0] == stateLog { // the barrier before the markers
			return errors.New("not now")
		}
		return nil
	}
	_, err := b.c.End(ctx, "x", p, EndOptions{Commit: true, TV2: true, Async: true})
	b.want(err, nil, "end")
	b.crash()
	if b.state("x") != PrepareCommit {
		t.Errorf("x is %s", b.state("x"))
	}
	b.barrier = nil
	b.c.Work(ctx)
	b.wantVisible(part("t", 0), "0")
	b.wantStable()
}

// TestTorn: Open aborts exactly the transactions with a partition that may have lost
// records.
func TestTorn(t *testing.T) {
	b := newBed(t, Options{})
	x, y, z := b.init("x"), b.init("y"), b.init("z")
	b.mustSend("x", x, part("t", 0), 0, 1)
	b.mustSend("x", x, part("t", 1), 0, 1)
	b.mustSend("y", y, part("t", 0), 0, 1)
	b.mustSend("z", z, part("t", 1), 0, 1)
	b.mustEnd("z", z, true)
	b.o.Torn = func(tp topic.Partition) bool { return tp == part("t", 1) }
	b.crash()
	for id, want := range map[string]State{"x": CompleteAbort, "y": Ongoing, "z": CompleteCommit} {
		if b.state(id) != want {
			t.Errorf("%s is %s, want %s", id, b.state(id), want)
		}
	}
	if got := b.events(EventTorn); len(got) != 1 || got[0].TransactionalID != "x" {
		t.Errorf("reported %+v", got)
	}
	_, err := b.end("x", x, true)
	b.want(err, ErrInvalidState, "commit")
}

// TestTornReadLater: if the transaction log becomes readable later, its torn transactions
// are aborted before they can be committed. Newer transactions are not affected.
func TestTornReadLater(t *testing.T) {
	b := newBed(t, Options{})
	whole := 0
	b.o.Torn, b.o.Whole = func(tp topic.Partition) bool { return tp == part("t", 1) }, func() { whole++ }
	x := b.init("x")
	b.mustSend("x", x, part("t", 0), 0, 1)
	b.mustSend("x", x, part("t", 1), 0, 1)
	b.c.Close()
	b.serve(stateLog, log.ErrCorrupt)
	b.open()
	_, err := b.end("x", x, true)
	b.want(err, ErrUnavailable, "commit, with a log that cannot be read")
	b.serve(stateLog, nil)
	_, err = b.end("x", x, true)
	b.want(err, ErrInvalidState, "commit")
	if b.wantVisible(part("t", 0)); whole != 0 {
		t.Errorf("nothing is said to be torn any more, %d times", whole)
	}
	y := b.init("y")
	b.mustSend("y", y, part("t", 1), 0, 1)
	b.reopenState(b.fs)
	b.mustEnd("y", y, true)
	b.c.Close()
	if b.open(); whole != 1 {
		t.Errorf("nothing is said to be torn any more, %d times", whole)
	}
}
