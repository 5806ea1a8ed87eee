package txn

import (
	"errors"
	"fmt"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/vfs"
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
