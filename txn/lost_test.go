package txn

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log"
)

// losePower opens the logs with what is synced of them. The coordinator is not open afterwards.
func (b *bed) losePower() {
	b.c.Close()
	b.want(b.fs.SyncDir("."), nil, "sync the directories")
	b.fs = b.fs.CrashClone(vfs.CrashOptions{})
	b.o.Torn, b.barrier = func(topic.Partition) bool { return true }, nil
	b.openLogs()
}

func (b *bed) sync(partitions ...topic.Partition) {
	for _, tp := range partitions {
		b.want(b.logs[tp].Sync(ctx), nil, "sync")
	}
}

// commitAndSyncDecision commits, and syncs the transaction log when it ends with the decision.
func (b *bed) commitAndSyncDecision(p batch.Producer, tv2 bool) batch.Producer {
	b.barrier = func([]topic.Partition) error {
		if b.state("x") == PrepareCommit {
			b.sync(stateLog)
		}
		return nil
	}
	next, err := b.c.End(ctx, "x", p, EndOptions{Commit: true, TV2: tv2})
	b.want(err, nil, "commit")
	b.barrier = nil
	return next
}

// TestDecisionAmongOthers: the transaction log ends with a commit. In t-0 its records are
// ongoing, in t-1 those of an aborted transaction before it, and in t-2 those of the next one.
func TestDecisionAmongOthers(t *testing.T) {
	for _, c := range []struct{ tv2, v0 bool }{{true, false}, {false, false}, {true, true}, {false, true}} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			b := newBed(t, Options{host: hostOptions{Foreign: c.v0}})
			p, sequences := b.init("x"), map[[2]int32]int32{}
			send := func(indexes ...int32) {
				for _, i := range indexes {
					key := [2]int32{i, int32(p.Epoch)}
					b.mustSend("x", p, part("t", i), sequences[key], 1)
					sequences[key]++
				}
			}
			send(1)
			b.sync(part("t", 1))
			p, err := b.c.End(ctx, "x", p, EndOptions{TV2: c.tv2})
			b.want(err, nil, "abort")
			send(0, 1, 2)
			b.sync(part("t", 0))
			p = b.commitAndSyncDecision(p, c.tv2)
			send(2)
			b.sync(part("t", 2))

			b.losePower()
			b.open()
			b.wantVisible(part("t", 0), "0")
			b.wantVisible(part("t", 1))
			b.wantVisible(part("t", 2), "0")
			b.wantStable()
		})
	}
}

// TestStaleUntilComplete: an id whose decision waits for a partition gets its new producer id
// afterwards, before any request is served. Until then the loss is not forgotten.
func TestStaleUntilComplete(t *testing.T) {
	b := newBed(t, Options{})
	p := b.init("x")
	b.mustSend("x", p, part("t", 0), 0, 1)
	b.sync(part("t", 0))
	next := b.commitAndSyncDecision(p, true)
	b.losePower()
	b.broken[part("t", 0)] = errors.New("not now")
	b.o.Whole = func() { t.Error("nothing is said to be torn any more") }
	b.open()
	b.want(b.send("x", next, part("t", 1), 0, 1), ErrConcurrent, "send before the completion")
	delete(b.broken, part("t", 0))
	b.c.Work(ctx)
	b.wantVisible(part("t", 0), "0")
	b.want(b.send("x", next, part("t", 1), 0, 1), ErrInvalidIDMapping, "send after it")
	if got := b.init("x"); got.ID == p.ID {
		t.Errorf("the next producer is %+v", got)
	}
}

// TestOrphanThatComesLate: a partition that was not available at the opening has a transaction
// that the transaction log lost. The next commit does not end it.
func TestOrphanThatComesLate(t *testing.T) {
	b := newBed(t, Options{})
	p := b.init("x")
	b.sync(stateLog)
	b.mustSend("x", p, part("t", 0), 0, 1)
	b.sync(part("t", 0))
	b.losePower()
	b.broken[part("t", 0)] = log.ErrCorrupt
	b.open()
	delete(b.broken, part("t", 0))
	next := b.init("x")
	b.mustSend("x", next, part("t", 0), 0, 1)
	b.mustEnd("x", next, true)
	b.o.Torn = nil
	b.crash()
	b.wantVisible(part("t", 0), "0")
	b.wantStable()
}

// TestLostAtTheLastEpochs: the transaction log has lost that an id has used up its epochs and
// got another producer id, which has a transaction.
func TestLostAtTheLastEpochs(t *testing.T) {
	for _, epoch := range []int16{epochsUsed - 1, epochsUsed} {
		b := newBed(t, Options{})
		p := b.init("x")
		p.Epoch = epoch
		b.c.shard("x").entries["x"].t.Producer = p
		b.mustSend("x", p, part("t", 0), 0, 1)
		b.sync(stateLog)
		for old := p.ID; p.ID == old; {
			p = b.mustEnd("x", p, false)
			b.mustSend("x", p, part("t", int32(p.Epoch%2)+1), 0, 1)
			b.sync(part("t", int32(p.Epoch%2)+1))
		}
		b.losePower()
		b.open()
		b.wantStable()
		next := b.init("x")
		b.mustSend("x", next, part("t", 1), 0, 1)
		b.mustEnd("x", next, true)
		if got := b.visible(part("t", 1)); len(got) != 1 || next.ID <= p.ID {
			t.Errorf("from epoch %d: %v commits %q", epoch, next, got)
		}
	}
}

func TestReadFirsts_Damaged(t *testing.T) {
	for _, value := range [][]byte{nil, {2}, {2, 0x80}, {2, 2, 2}} {
		var w batch.Builder
		w.Reset(nil, batch.Plain)
		w.Add(0, nil, nil, batch.RecordHeader{Key: firstsHeader, Value: value})
		b, err := w.Finish()
		var r batch.Records
		if r.Reset(b); err != nil || !r.Next() {
			t.Fatal(err, r.Err())
		}
		if got, err := readFirsts(r.Record().Headers, 2); !errors.Is(err, errFirsts) {
			t.Errorf("%v for two partitions is read as %v, %v", value, got, err)
		}
		r.Close()
	}
}

// TestCommitWithoutRoomForFirsts: the record of a commit has no room for its header. Its
// partition had synced an aborted transaction, without the marker.
func TestCommitWithoutRoomForFirsts(t *testing.T) {
	b, list := wide(t, 100)
	p := b.init("x")
	b.mustSend("x", p, part("t", 0), 0, 1)
	b.sync(part("t", 0))
	_, err := b.c.End(ctx, "x", p, EndOptions{})
	b.want(err, nil, "abort")
	b.mustSend("x", p, part("t", 0), 1, 1)
	c := b.logs[stateLog].Config()
	c.BatchBytesMax = 500
	b.logs[stateLog].SetConfig(c)
	for i := 0; err == nil; i++ {
		err = b.c.AddPartitions(ctx, "x", p, list[i:i+1])
	}
	b.want(err, ErrTooManyPartitions, "one too many")
	b.commitAndSyncDecision(p, false)
	b.mustSend("x", p, part("t", 0), 2, 1)
	b.losePower()
	b.open()
	b.wantVisible(part("t", 0), "1")
	b.wantStable()
}

// TestRetryKeepsLevel: a commit whose marker is written later is synced only if it asked for that.
func TestRetryKeepsLevel(t *testing.T) {
	for _, level := range []log.Durability{log.DurabilityDefault, log.DurabilityFsync} {
		b := newBed(t, Options{})
		p := b.init("x")
		b.mustSend("x", p, part("t", 0), 0, 1)
		b.serve(part("t", 0), errors.New("not now"))
		_, err := b.c.End(ctx, "x", p, EndOptions{Commit: true, TV2: true, Async: true, Durability: level})
		b.want(err, nil, "commit")
		b.serve(part("t", 0), nil)
		b.c.Work(ctx)
		b.wantVisible(part("t", 0), "0")
		b.losePower()
		if synced := b.logs[part("t", 0)].Frontiers().LogEnd == 2; synced != (level == log.DurabilityFsync) {
			t.Errorf("at level %v the marker is synced: %v", level, synced)
		}
	}
}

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

// In these tests the transaction log is reopened and read again after a record is
// written, before the writing goroutine continues.

// writtenFS calls a function after each write.
type writtenFS struct {
	vfs.FS
	written func()
}

type writtenFile struct {
	vfs.File
	written func()
}

func (f writtenFS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	file, err := f.FS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return writtenFile{file, f.written}, nil
}

func (f writtenFile) WriteVAt(bufs [][]byte, pos int64) (int, error) {
	n, err := f.File.WriteVAt(bufs, pos)
	f.written()
	return n, err
}

// commitReread commits a transaction. After its n-th record the transaction log is
// reopened, and other requests run.
func (b *bed) commitReread(n int, others func()) {
	b.t.Helper()
	writes, armed := 0, false
	b.reopenState(writtenFS{b.fs, func() {
		if !armed {
			return
		}
		if writes++; writes == n {
			// The first log is in the middle of a write, so it cannot be closed.
			if err := b.fs.Remove(stateLog.String() + "/oncelog.lock"); err != nil {
				b.t.Error(err)
			}
			b.openLog(stateLog)
			others()
		}
	}})
	p := b.init("x")
	b.mustSend("x", p, part("t", 0), 0, 1)
	armed = true
	if _, err := b.c.End(ctx, "x", p, EndOptions{Commit: true, TV2: true, Async: true}); err != nil {
		b.want(err, log.ErrOutcomeUnknown, "end")
	}
	b.c.Work(ctx)
	b.wantVisible(part("t", 0), "0")
}

// TestRereadAfterCompletion: the goroutine that writes a completion must not affect the
// next decision.
func TestRereadAfterCompletion(t *testing.T) {
	b := newBed(t, Options{})
	b.commitReread(2, func() {
		next := producer(4000, 1)
		b.mustSend("x", next, part("t", 1), 0, 1)
		_, err := b.c.End(ctx, "x", next, EndOptions{Commit: true, TV2: true, Async: true})
		b.want(err, nil, "end of the next")
	})
	b.wantVisible(part("t", 1), "0")
	b.wantStable()
}

// TestRereadAfterDecision: the change in progress still belongs to the goroutine that
// wrote the decision, and no other request can begin before it ends.
func TestRereadAfterDecision(t *testing.T) {
	b := newBed(t, Options{})
	next := producer(4000, 1)
	b.commitReread(1, func() {
		if b.state("x") != CompleteCommit {
			t.Errorf("x is %s", b.state("x"))
		}
		b.want(b.c.Enlist(ctx, "x", next, []topic.Partition{part("t", 1)}), ErrConcurrent, "add")
	})
	b.mustSend("x", next, part("t", 1), 0, 1)
	b.mustEnd("x", next, true)
	b.wantStable()
}

// lookedUp calls a function after each look-up of a partition, before its result is returned.
type lookedUp struct {
	*bed
	after func()
}

func (p *lookedUp) Partition(tp topic.Partition) (*log.Log, error) {
	defer p.after()
	return p.bed.Partition(tp)
}

// TestInit_LogCreatedMeanwhile lets a second producer create the transaction log just after the
// first one has found that it does not exist.
func TestInit_LogCreatedMeanwhile(t *testing.T) {
	b := newBed(t, Options{})
	b.c.Close()
	b.logs[stateLog].Abandon()
	delete(b.logs, stateLog)
	participants := &lookedUp{bed: b, after: func() {}}
	c, err := Open(t.Context(), b.o, participants)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	participants.after = func() {
		participants.after = func() {}
		if _, err := c.InitProducerID(t.Context(), "second", InitOptions{}); err != nil {
			t.Error(err)
		}
	}
	if _, err := c.InitProducerID(t.Context(), "first", InitOptions{}); err != nil {
		t.Error(err)
	}
}
