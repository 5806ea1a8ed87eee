package txn

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/log"
)

// Tests in a synctest bubble: time advances when all goroutines wait.

// TestBlockedPartition: a partition that blocks appends delays neither the other
// partitions of a transaction nor other transactions, even if many wait for it. Its
// markers are written as soon as it accepts appends.
func TestBlockedPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newLive(t, Options{})
		const many = 3 * slowMax
		answers := make(chan error, many)
		l := b.logs[part("t", 0)]
		for i := range many {
			id := fmt.Sprint("x", i)
			p := b.init(id)
			b.mustSend(id, p, part("t", 0), 0, 1)
			b.mustSend(id, p, part("t", 1), 0, 1)
		}
		start := time.Now()
		owner.Inside(l).Freeze(context.Background())
		thaw := sync.OnceFunc(owner.Inside(l).Thaw)
		defer thaw()
		for i := range many {
			id := fmt.Sprint("x", i)
			go func() {
				_, err := b.end(id, b.current(id), true)
				answers <- err
			}()
		}
		synctest.Wait()
		if got := len(b.visible(part("t", 1))); got != many {
			t.Errorf("%d of %d are visible in the other partition", got, many)
		}
		p := b.init("y")
		b.mustSend("y", p, part("t", 2), 0, 1)
		b.mustEnd("y", p, true)
		// A transaction whose marker failed for another reason is retried meanwhile.
		z := b.init("z")
		b.mustSend("z", z, part("t", 3), 0, 1)
		b.serve(part("t", 3), errors.New("not now"))
		if _, err := b.c.End(ctx, "z", z, EndOptions{Commit: true, TV2: true, Async: true}); err != nil {
			t.Fatal(err)
		}
		b.serve(part("t", 3), nil)
		if err := owner.Inside(b.c).Settle(ctx, "z"); err != nil {
			t.Fatal(err)
		}
		if d := time.Since(start); d > 2*retryAfter {
			t.Errorf("held up for %v", d)
		}
		if len(answers) > 0 {
			t.Fatalf("answered while it is blocked: %v", <-answers)
		}
		thaw()
		for i := range many {
			if err := <-answers; err != nil {
				t.Error(err)
			}
			defer b.wantSettled(fmt.Sprint("x", i))
		}
		if d := time.Since(start); d > 2*retryAfterMax {
			t.Errorf("waited for %v", d)
		}
	})
}

// current returns the identity of an id.
func (b *bed) current(id string) batch.Producer {
	b.t.Helper()
	d, err := b.c.Describe(ctx, id)
	if err != nil {
		b.t.Error(err)
	}
	return d.Producer
}

func (b *bed) wantSettled(id string) {
	b.t.Helper()
	if d, err := b.c.Describe(ctx, id); err != nil || d.State != CompleteCommit {
		b.t.Errorf("%s is %+v, %v", id, d, err)
	}
}

// TestRetriesSlowDown: the interval between retries grows while they fail, short failures
// are retried soon, and the failure is reported once.
func TestRetriesSlowDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newLive(t, Options{})
		end := func(id string, tp topic.Partition) {
			p := b.init(id)
			b.mustSend(id, p, tp, 0, 1)
			b.serve(tp, errors.New("not now"))
			if _, err := b.c.End(ctx, id, p, EndOptions{Commit: true, TV2: true, Async: true}); err != nil {
				t.Fatal(err)
			}
		}
		end("x", part("t", 0))
		time.Sleep(time.Minute)
		if got := len(b.events(EventMarkerFailed)); got != 1 {
			t.Errorf("reported %d times", got)
		}
		end("y", part("t", 1))
		b.serve(part("t", 1), nil)
		synctest.Sleep(retryAfter)
		b.wantSettled("y")
		b.serve(part("t", 0), nil)
		synctest.Sleep(retryAfterMax)
		b.wantSettled("x")
	})
}

// TestLooks (61, 65): the background loop aborts expired transactions and removes unused
// ids.
func TestLooks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newLive(t, Options{})
		p, err := b.c.InitProducerID(ctx, "x", InitOptions{Timeout: 25 * time.Second})
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(3 * time.Second)
		b.mustSend("x", p, part("t", 0), 0, 1)
		synctest.Sleep(25 * time.Second) // at 28 s; the next check is at 30 s
		if b.state("x") != Ongoing {
			t.Errorf("at its timeout it is %s", b.state("x"))
		}
		synctest.Sleep(2 * time.Second)
		if b.state("x") != CompleteAbort {
			t.Errorf("a look later it is %s", b.state("x"))
		}
		b.wantStable()
		synctest.Sleep(7*24*time.Hour + time.Hour)
		if _, err := b.c.Describe(ctx, "x"); !errors.Is(err, ErrUnknownID) {
			t.Errorf("after a week: %v", err)
		}
	})
}

// TestWaits: calls that wait for the completion of a transaction return exactly then, or
// with an error when the coordinator closes.
func TestWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newLive(t, Options{})
		p := b.init("x")
		b.mustSend("x", p, part("t", 0), 0, 1)
		b.serve(part("t", 0), errors.New("not now"))
		ended, began := make(chan error, 1), make(chan error, 1)
		go func() {
			_, err := b.end("x", p, true)
			ended <- err
		}()
		synctest.Wait()
		go func() {
			_, err := b.c.InitProducerID(ctx, "x", InitOptions{Wait: true})
			began <- err
		}()
		synctest.Wait()
		if len(ended)+len(began) > 0 {
			t.Fatal("a caller did not wait")
		}
		b.serve(part("t", 0), nil)
		if err := <-ended; err != nil {
			t.Error(err)
		}
		if err := <-began; err != nil {
			t.Error(err)
		}
		p = b.current("x")
		b.mustSend("x", p, part("t", 0), 0, 1)
		b.serve(part("t", 0), errors.New("not now"))
		go func() {
			_, err := b.end("x", p, true)
			ended <- err
		}()
		synctest.Wait()
		b.c.Close()
		err := <-ended
		b.want(err, ErrOutcomeUnknown, "end, closed meanwhile")
		b.want(err, log.ErrClosed, "end, closed meanwhile")
		if ClassOf(err) != ClassUnknown {
			t.Errorf("its class is %s", ClassOf(err))
		}
	})
}
