package txn

import (
	"io/fs"
	"testing"

	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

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
