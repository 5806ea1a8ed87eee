package txn

import (
	"fmt"
	"testing"
	"time"
)

// TestManyRetries: very many decided transactions that wait for one partition do not slow
// each other down.
func TestManyRetries(t *testing.T) {
	b := newBed(t, Options{})
	const n = 200_000
	start := time.Now()
	for i := range n {
		b.c.retryLater(fmt.Sprint("transactional-id-", i%(n/2)), false)
	}
	if d := time.Since(start); d > 10*time.Second { // a linear search for each id takes minutes
		t.Errorf("it took %v", d)
	}
	if got := len(b.c.retries.take()); got != n/2 {
		t.Errorf("%d are to be retried, want %d", got, n/2)
	}
	if b.c.retries.waiting() {
		t.Error("some are left")
	}
}

// TestDecidedWhileCompleting: the next transaction can be decided before the goroutine
// that completed the last one has returned. That goroutine must not keep the claim to the
// next completion.
func TestDecidedWhileCompleting(t *testing.T) {
	b := newBed(t, Options{})
	p := b.init("x")
	b.mustSend("x", p, part("t", 0), 0, 1)
	if _, _, err := b.c.change(ctx, "x", func(s subject) (decision, error) { return decideEnd(s, p, true, true, at0) }); err != nil {
		t.Fatal(err)
	}
	h := b.c.resolve("x")
	k := h.claim(false)
	b.c.markAll(k, true)
	if !b.c.logCompletion(ctx, k) {
		t.Fatal("it is not complete")
	}
	next := producer(4000, 1)
	b.mustSend("x", next, part("t", 1), 0, 1)
	_, err := b.c.End(ctx, "x", next, EndOptions{Commit: true, TV2: true, Async: true})
	b.want(err, nil, "end")
	if b.state("x") != CompleteCommit {
		t.Errorf("x is %s", b.state("x"))
	}
	b.wantVisible(part("t", 1), "0")
}
