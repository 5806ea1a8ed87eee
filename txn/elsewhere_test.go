package txn

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/log"
)

// newPart returns a bed whose transaction log has two partitions. The id here belongs to
// the first and away to the second. Both have an ongoing transaction in t-0 and t-1.
func newPart(t *testing.T) (b *bed, here, away string, p, q batch.Producer) {
	t.Helper()
	b = newBed(t, Options{})
	b.states = 2
	b.openLog(part(topic.TransactionState, 1))
	b.reopen()
	for i := 0; here == "" || away == ""; i++ {
		if id := fmt.Sprint("id-", i); PartitionOf(id, 2) == 0 {
			here = id
		} else {
			away = id
		}
	}
	p, q = b.init(here), b.init(away)
	b.mustSend(here, p, part("t", 0), 0, 1)
	b.mustSend(away, q, part("t", 1), 0, 1)
	return b, here, away, p, q
}

// reopen opens the coordinator again with the same logs.
func (b *bed) reopen() {
	b.t.Helper()
	b.c.Close()
	b.open()
}

// TestStatePartition_NotAvailable: a partition of the transaction log is in another
// directory or damaged. Requests for its ids are refused, and their transactions are
// neither ended nor reported as hanging. Other ids are not affected.
func TestStatePartition_NotAvailable(t *testing.T) {
	absent := &ElsewhereError{errors.New("t-1 does not lie here; use the directory that has it")}
	damaged := fmt.Errorf("damaged in its middle: %w", log.ErrCorrupt)
	for name, cause := range map[string]error{"absent": absent, "damaged": damaged} {
		t.Run(name, func(t *testing.T) {
			b, here, away, p, q := newPart(t)
			b.serve(part(topic.TransactionState, 1), cause)
			b.reopen()
			b.sleep(time.Hour) // the timeouts of the transactions pass
			if got := len(b.events(EventOrphanEnded)); got != 0 {
				t.Errorf("%d transactions were ended as orphans", got)
			}
			if got := len(b.events(EventUnreadable)); got != 1 {
				t.Errorf("%d events about the partition, want one", got)
			}
			if got := b.state(here); got != CompleteAbort {
				t.Errorf("the id that is known is %s", got)
			}
			_, err := b.c.Describe(ctx, away)
			b.want(err, cause, "describe")
			if errors.Is(err, ErrUnknownID) || !strings.Contains(err.Error(), away) {
				t.Errorf("describe: %v", err)
			}
			_, err = b.c.InitProducerID(ctx, away, InitOptions{Wait: true})
			b.want(err, cause, "init")
			if want := map[string]Class{"absent": ClassFatal, "damaged": ClassRetriable}[name]; ClassOf(err) != want {
				t.Errorf("init is %s, want %s: %v", ClassOf(err), want, err)
			}
			b.want(b.c.Abort(ctx, away), cause, "abort")
			b.want(owner.Inside(b.c).Missing(ctx), cause, "missing")
			if got := b.c.List(Filter{}); len(got) != 1 || got[0].TransactionalID != here {
				t.Errorf("list: %+v", got)
			}
			found, err := b.c.Hanging(ctx, time.Minute)
			if b.want(err, cause, "hanging"); len(found) != 0 {
				t.Errorf("%+v hang", found)
			}
			l := b.logs[part("t", 1)]
			open := l.Ongoing()[0]
			b.want(b.c.EndHanging(ctx, Hanging{Partition: part("t", 1), Producer: open.Producer, First: open.First}), cause, "end hanging")
			b.serve(part(topic.TransactionState, 1), nil) // it is available again
			if next := b.mustEnd(away, q, true); next == p {
				t.Error("two ids have a producer")
			}
			b.wantVisible(part("t", 1), "0")
		})
	}
}

// TestOrphans_StatePartitionAbsent: transactions of ids whose records are in an absent
// partition look like orphans. Only those of known ids are.
func TestOrphans_StatePartitionAbsent(t *testing.T) {
	b, here, _, p, _ := newPart(t)
	l := b.logs[part("t", 2)] // the transaction log does not list it
	g, _, err := l.Guard(p, 0, true)
	if err != nil {
		t.Fatal(err)
	}
	if err := b.write(l, p, 0, 1, log.AppendOptions{Guard: g}); err != nil {
		t.Fatal(err)
	}
	b.serve(part(topic.TransactionState, 1), &ElsewhereError{errors.New("not here")})
	b.reopen()
	ended := b.events(EventOrphanEnded)
	if len(ended) != 1 || ended[0].TransactionalID != here || ended[0].Partition != part("t", 2) {
		t.Errorf("ended: %+v, want that of %s in t-2", ended, here)
	}
	if len(b.logs[part("t", 1)].Ongoing()) != 1 {
		t.Error("the transaction of an id that is not known was ended")
	}
}

// TestParticipant_Elsewhere: a transaction with a partition in another directory is not
// completed without it, and no other transaction of the id can begin.
func TestParticipant_Elsewhere(t *testing.T) {
	cause := &ElsewhereError{errors.New("t-1 does not lie here")}
	for _, decided := range []bool{false, true} {
		b := newBed(t, Options{})
		p := b.init("x")
		for i := range int32(2) {
			b.mustSend("x", p, part("t", i), 0, 1)
		}
		want := Ongoing
		if decided {
			want = PrepareCommit
			b.serve(part("t", 1), errors.New("later"))
			if _, err := b.c.End(ctx, "x", p, EndOptions{Commit: true, TV2: true, Async: true}); err != nil {
				t.Fatal(err)
			}
		}
		b.serve(part("t", 1), cause)
		b.reopen()
		b.c.Work(ctx)
		_, err := b.c.InitProducerID(ctx, "x", InitOptions{Wait: true})
		b.want(err, cause, "init")
		if got := b.state("x"); got != want {
			t.Errorf("it is %s, want %s", got, want)
		}
		b.serve(part("t", 1), nil)
		b.c.Work(ctx)
		b.init("x")
		if b.wantStable(); decided {
			b.wantVisible(part("t", 1), "0")
		}
	}
}

// TestUnplaced: if the partition of an id cannot be determined, the coordinator shows the
// available state and changes nothing.
func TestUnplaced(t *testing.T) {
	b, here, away, _, _ := newPart(t)
	cause := errors.New("how many partitions there are is not known")
	b.o.host.Unplaced = cause
	b.reopen()
	b.sleep(time.Hour)
	for _, id := range []string{here, away} {
		if got := b.state(id); got != Ongoing {
			t.Errorf("%s is %s", id, got)
		}
		_, err := b.c.InitProducerID(ctx, id, InitOptions{})
		b.want(err, cause, "init")
		b.want(b.c.Abort(ctx, id), cause, "abort")
	}
	_, err := b.c.Describe(ctx, "another")
	b.want(err, cause, "describe")
	b.want(owner.Inside(b.c).Missing(ctx), cause, "missing")
}
