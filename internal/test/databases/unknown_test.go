package databases

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/txn/sqltx"
)

func TestCommit_AnswerLost(t *testing.T) {
	b := onPostgres(t)
	p := b.open(one)
	b.proxy.once(commitMessage, (*link).cutClient)
	check(t, p.Transact(t.Context(), order("apples")))
	check(t, p.Transact(t.Context(), order("pears")))
	b.want(p, "apples", "pears")
}

func TestCommit_RequestLost(t *testing.T) {
	b := onPostgres(t)
	p := b.open(one)
	check(t, p.Transact(t.Context(), order("apples")))
	b.proxy.once(commitMessage, (*link).cutServer)
	wantError(t, p.Transact(t.Context(), order("lost")))
	check(t, p.Transact(t.Context(), order("pears")))
	b.want(p, "apples", "pears")
}

// A plain read of the row would see the old id here, and abort a transaction that then commits.
func TestCommit_StillInFlight(t *testing.T) {
	b := onPostgres(t)
	p := b.open(one)
	held, release := b.proxy.hold(t, commitMessage)
	result := inBackground(func() error { return p.Transact(t.Context(), order("apples")) })
	receive(t, held).cutClient()
	b.awaitBlocked(t)
	release()
	check(t, receive(t, result))
	b.want(p, "apples")
}

// The server never learns that the connection is broken, so only its idle timeout frees the row.
func TestCommit_NeverArrives(t *testing.T) {
	b := onPostgres(t)
	p := b.open(one)
	held, _ := b.proxy.hold(t, commitMessage)
	result := inBackground(func() error { return p.Transact(t.Context(), order("lost")) })
	receive(t, held).cutClient()
	wantError(t, receive(t, result))
	check(t, p.Transact(t.Context(), order("apples")))
	b.want(p, "apples")
}

func TestCommit_CancelledWithoutAnswer(t *testing.T) {
	b := onPostgres(t)
	p := b.open(one)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	b.proxy.once(commitMessage, (*link).mute)
	result := inBackground(func() error { return p.Transact(ctx, order("apples")) })
	eventually(t, "the row is committed", func() bool { return len(b.column(t, "SELECT item FROM orders")) > 0 })
	cancel()
	if err := receive(t, result); err != nil { // The outcome may be found before Transact returns.
		wantError(t, err, oncelog.ErrOutcomeUnknown, context.Canceled)
	}
	b.want(p, "apples")
}

// leaveUnknown makes the database unreachable at the commit of a transaction.
func leaveUnknown(b *bed, p *sqltx.Producer, item string, fault func(*link)) {
	ctx, cancel := context.WithCancel(b.t.Context())
	defer cancel()
	b.proxy.once(commitMessage, func(l *link) {
		b.proxy.down.Store(true)
		fault(l)
		time.AfterFunc(50*time.Millisecond, cancel)
	})
	wantError(b.t, p.Transact(ctx, order(item)), oncelog.ErrOutcomeUnknown)
}

func TestCommit_DatabaseReturnsLater(t *testing.T) {
	b := onPostgres(t)
	p := b.open(one)
	leaveUnknown(b, p, "apples", (*link).cutClient)
	eventually(t, "a waiting transaction names the obstacle", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		err := p.Transact(ctx, order("waits"))
		wantError(t, err, context.DeadlineExceeded)
		return strings.Contains(err.Error(), "an earlier transaction cannot end")
	})
	b.proxy.down.Store(false)
	b.want(p, "apples")
	leaveUnknown(b, p, "lost", (*link).cutServer)
	b.proxy.down.Store(false)
	b.want(p, "apples")
}

// The next Producer has fewer slots, and must still resolve them all.
func TestCommit_ResolvedByNextOpen(t *testing.T) {
	b := onPostgres(t)
	var want []string
	for _, c := range []struct {
		item    string
		fault   func(*link)
		commits bool
	}{{"pears", (*link).cutClient, true}, {"lost", (*link).cutServer, false}} {
		p := b.open(sqltx.Options{Concurrency: 2})
		check(t, p.Transact(t.Context(), order("before "+c.item)))
		leaveUnknown(b, p, c.item, c.fault) // in the second slot
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		wantError(t, p.Close(ctx), context.DeadlineExceeded)
		cancel()
		b.restartStore()
		if n := countPrepared(b.store); n == 0 {
			t.Fatal("Close has left no prepared transaction")
		}
		b.proxy.down.Store(false)
		if want = append(want, "before "+c.item); c.commits {
			want = append(want, c.item)
		}
		b.want(b.open(one), want...)
	}
}
