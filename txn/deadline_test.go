package txn

import (
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog/batch"
)

const day = 24 * time.Hour

// TestTimeout_Exact: a transaction is aborted at its deadline, regardless of other
// deadlines.
func TestTimeout_Exact(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newLive(t, Options{})
		begin := func(id string, timeout time.Duration) (started time.Time) {
			p, err := b.c.InitProducerID(ctx, id, InitOptions{Timeout: timeout, Wait: true})
			if err != nil {
				t.Fatal(err)
			}
			started = time.Now()
			b.mustSend(id, p, part("t", 0), 0, 1)
			return started
		}
		aborted := func(id string, at time.Time) {
			t.Helper()
			time.Sleep(time.Until(at))
			if synctest.Wait(); b.state(id) != Ongoing {
				t.Errorf("%s is %s before its time is over", id, b.state(id))
			}
			time.Sleep(2 * time.Millisecond)
			if synctest.Wait(); b.state(id) != CompleteAbort {
				t.Errorf("%s is %s after its time", id, b.state(id))
			}
		}
		long := begin("long", 10*time.Minute)
		short := begin("short", 3*time.Second)
		aborted("short", short.Add(3*time.Second))
		p := b.init("long") // the scheduled deadline is that of the last transaction
		b.mustSend("long", p, part("t", 1), 0, 1)
		aborted("long", time.Now().Add(time.Minute))
		if time.Since(long) > 5*time.Minute {
			t.Error("the transaction before still counts")
		}
		b.c.Close()
	})
}

// TestClockStep: a step of the wall clock aborts no transaction and expires no id.
func TestClockStep(t *testing.T) {
	for _, step := range []time.Duration{8 * day, -8 * day, 365 * day} {
		b := newBed(t, Options{})
		idle := b.init("idle")
		p := b.init("x")
		b.sleep(10 * time.Second)
		b.mustSend("x", p, part("t", 0), 0, 1)
		b.sleep(10 * time.Second)
		b.step(step)
		for range 25 {
			b.sleep(time.Second)
		}
		if got := b.state("x"); got != Ongoing {
			t.Errorf("35 s after it began, and a step of %v, it is %s", step, got)
		}
		b.sleep(time.Minute)
		if got := b.state("x"); got != CompleteAbort {
			t.Errorf("95 s after it began, and a step of %v, it is %s", step, got)
		}
		b.sleep(2 * time.Hour) // unused ids are removed every hour
		if got, err := b.c.Describe(ctx, "idle"); err != nil || got.Producer != idle {
			t.Errorf("after a step of %v: %+v, %v", step, got, err)
		}
	}
}

// TestTimeout_Largest: Kafka's largest timeout is accepted and stored, and never expires.
func TestTimeout_Largest(t *testing.T) {
	const largest = math.MaxInt32 * time.Millisecond
	b := newBed(t, Options{TimeoutMax: largest})
	p, err := b.c.InitProducerID(ctx, "x", InitOptions{Timeout: largest})
	if err != nil {
		t.Fatal(err)
	}
	b.mustSend("x", p, part("t", 0), 0, 1)
	b.crash()
	b.sleep(30 * day)
	if d, err := b.c.Describe(ctx, "x"); err != nil || d.Timeout != largest || d.State != Ongoing {
		t.Errorf("%+v, %v", d, err)
	}
	_, err = b.c.InitProducerID(ctx, "x", InitOptions{Timeout: largest + time.Millisecond, Expected: &batch.Producer{ID: -1, Epoch: -1}})
	b.want(err, ErrInvalidTimeout, "a larger one")
}

// TestClockGoesBack (64): if a transaction began while the clock was ahead, its timeout
// counts from the correction of the clock. It does not wait until the clock reaches the
// old time again. The same holds for the expiration of ids.
func TestClockGoesBack(t *testing.T) {
	b := newBed(t, Options{})
	b.sleep(1000 * time.Hour) // as on a machine that starts with a wrong clock
	p := b.init("x")
	b.mustSend("x", p, part("t", 0), 0, 1)
	b.sleep(-900 * time.Hour)
	b.mustSend("x", p, part("t", 1), 0, 1)
	b.sleep(59 * time.Second)
	if b.state("x") != Ongoing {
		t.Errorf("before its timeout it is %s", b.state("x"))
	}
	b.sleep(2 * time.Second)
	if b.state("x") != CompleteAbort {
		t.Errorf("after its timeout it is %s", b.state("x"))
	}
	b.wantStable()
	b.init("y")
	b.sleep(200 * time.Hour)
	if _, err := b.c.described("y"); err == nil {
		t.Error("y is known after a week")
	}
}
