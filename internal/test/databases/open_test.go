package databases

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/txn"
	"github.com/oncelog/oncelog/txn/sqltx"
)

func TestZombie_InItsFunction(t *testing.T) {
	b := onPostgres(t)
	var next *sqltx.Producer
	err := b.open(one).Transact(t.Context(), orderThen("lost", func(context.Context, *sql.Tx, *oncelog.Txn) error {
		next = b.open(one)
		return nil
	}))
	wantError(t, err, sqltx.ErrStopped, txn.ErrProducerFenced)
	b.want(next)
}

// The new Producer aborts the prepared transaction of the old one, which then goes on.
func TestZombie_AfterPrepare(t *testing.T) {
	b := onPostgres(t)
	old := b.open(one)
	held, release := b.proxy.hold(t, recordMessage)
	result := inBackground(func() error { return old.Transact(t.Context(), order("lost")) })
	receive(t, held)
	next := b.open(one)
	release()
	wantError(t, receive(t, result), sqltx.ErrStopped, txn.ErrProducerFenced)
	check(t, next.Transact(t.Context(), order("apples")))
	b.want(next, "apples")
}

func TestZombie_CommitsDuringOpen(t *testing.T) {
	b := onPostgres(t)
	old := b.open(one)
	held, release := b.proxy.hold(t, commitMessage)
	result := inBackground(func() error { return old.Transact(t.Context(), order("apples")) })
	receive(t, held)
	var next *sqltx.Producer
	opened := inBackground(func() (err error) { next, err = b.tryOpen(one); return err })
	b.awaitBlocked(t)
	release()
	check(t, receive(t, result))
	check(t, receive(t, opened))
	wantError(t, old.Transact(t.Context(), order("late")), sqltx.ErrStopped, txn.ErrProducerFenced)
	b.want(next, "apples")
}

func TestZombie_HoldsItsRow(t *testing.T) {
	b := onPostgres(t)
	old := b.open(one)
	held, release := b.proxy.hold(t, commitMessage)
	result := inBackground(func() error { return old.Transact(t.Context(), order("lost")) })
	receive(t, held)
	next := b.open(one) // It waits until the server ends the idle session.
	release()
	wantError(t, receive(t, result))
	b.want(next)
}

// The row no longer shows the zombie's outcome, so the zombie must not claim one.
func TestZombie_AsksAfterNewerCommit(t *testing.T) {
	b := onPostgres(t)
	old := b.open(one)
	muted := make(chan *link, 1)
	b.proxy.once(commitMessage, func(l *link) { l.mute(); muted <- l })
	result := inBackground(func() error { return old.Transact(t.Context(), order("apples")) })
	l := receive(t, muted)
	next := b.open(one)
	check(t, next.Transact(t.Context(), order("pears")))
	l.cutClient()
	wantError(t, receive(t, result), oncelog.ErrOutcomeUnknown, sqltx.ErrStopped, txn.ErrProducerFenced)
	b.want(next, "apples", "pears")
}

func TestZombie_FencedByTableAlone(t *testing.T) {
	for _, change := range []string{"UPDATE oncelog_transactions SET owner = 'another'", "DELETE FROM oncelog_transactions"} {
		t.Run(change[:6], func(t *testing.T) {
			onBoth(t, func(t *testing.T, b *bed) {
				p := b.open(one)
				b.exec(t, change)
				wantError(t, p.Transact(t.Context(), order("lost")), sqltx.ErrStopped, txn.ErrProducerFenced)
				b.want(p)
			})
		})
	}
}

// The instances also create the table at the same time.
func TestOpen_ManyAtOnce(t *testing.T) {
	onBoth(t, func(t *testing.T, b *bed) {
		producers := make([]*sqltx.Producer, 6)
		var results []<-chan error
		for i := range producers {
			results = append(results, inBackground(func() (err error) {
				producers[i], err = b.tryOpen(sqltx.Options{Concurrency: 1 + i%3})
				return err
			}))
		}
		for _, result := range results {
			if err := receive(t, result); err != nil {
				wantError(t, err, txn.ErrProducerFenced)
			}
		}
		var survivors []*sqltx.Producer
		var items []string
		for i, p := range producers {
			if p == nil {
				continue
			}
			item := fmt.Sprint("item ", i)
			if err := p.Transact(t.Context(), order(item)); err != nil {
				wantError(t, err, txn.ErrProducerFenced)
				continue
			}
			// Until this commit is complete, a fenced instance gets the retriable txn.ErrConcurrent, as in Kafka.
			check(t, p.Flush(t.Context()))
			survivors, items = append(survivors, p), append(items, item)
		}
		if len(survivors) != 1 {
			t.Fatalf("%d instances can commit, want 1", len(survivors))
		}
		b.want(survivors[0], items...)
	})
}

// The first instance fences the store first and reaches the table last. It must not end up with one side only.
func TestOpen_Overtaken(t *testing.T) {
	b := onPostgres(t)
	held, release := b.proxy.hold(t, takeMessage)
	var slow *sqltx.Producer
	opened := inBackground(func() (err error) { slow, err = b.tryOpen(one); return err })
	receive(t, held)
	fast := b.open(sqltx.Options{Concurrency: 3})
	check(t, fast.Transact(t.Context(), order("apples")))
	release()
	check(t, receive(t, opened))
	wantError(t, fast.Transact(t.Context(), order("lost")), txn.ErrProducerFenced)
	check(t, slow.Transact(t.Context(), order("pears")))
	b.want(slow, "apples", "pears")
}

func TestOpen_TableCreatedMeanwhile(t *testing.T) {
	b := onPostgres(t)
	other, err := b.direct.BeginTx(t.Context(), nil)
	check(t, err)
	_, err = other.ExecContext(t.Context(), tableOfGuide(t))
	check(t, err)
	opened := inBackground(func() error { _, err := b.tryOpen(one); return err })
	b.awaitBlocked(t)
	check(t, other.Commit())
	check(t, receive(t, opened))
}

func TestOpen_WithoutRightToCreate(t *testing.T) {
	b := onPostgres(t)
	role := b.column(t, "SELECT current_schema()")[0]
	b.exec(t, "CREATE ROLE "+role+" LOGIN", "GRANT USAGE ON SCHEMA "+role+" TO "+role, "GRANT INSERT ON orders TO "+role)
	b.source += " user=" + role
	if _, err := b.tryOpen(one); err == nil || !strings.Contains(err.Error(), "permission denied") {
		t.Fatalf("got %v, want the reason why the table is missing", err)
	}
	b.exec(t, tableOfGuide(t), "GRANT SELECT, INSERT, UPDATE ON oncelog_transactions TO "+role)
	p := b.open(one)
	check(t, p.Transact(t.Context(), order("apples")))
	b.want(p, "apples")
}

// A failover to an asynchronous replica or a restored backup loses the last commits.
func TestDiverged_DatabaseLostCommit(t *testing.T) {
	onBoth(t, func(t *testing.T, b *bed) {
		p := b.open(one)
		check(t, p.Transact(t.Context(), order("apples")))
		older := b.column(t, "SELECT prepared FROM oncelog_transactions")[0]
		check(t, p.Transact(t.Context(), order("pears")))
		last := b.column(t, "SELECT prepared FROM oncelog_transactions")[0]
		b.exec(t, "UPDATE oncelog_transactions SET prepared = '"+older+"'")
		wantError(t, p.Transact(t.Context(), order("lost")), sqltx.ErrStopped, oncelog.ErrDiverged)
		check(t, p.Close(t.Context()))
		for range 2 {
			_, err := b.tryOpen(one)
			wantError(t, err, oncelog.ErrDiverged)
			if !regexp.MustCompile("slot 0 .*" + last).MatchString(err.Error()) {
				t.Errorf("got %v, want the slot and the id with which to go on", err)
			}
			b.exec(t, "DROP TABLE oncelog_transactions") // The second attempt finds an empty database.
		}
		_, err := b.tryOpen(one)
		wantError(t, err, oncelog.ErrDiverged)
		b.exec(t, strings.NewReplacer("'orders', 3", "'shop', 0", "'ID'", "'"+last+"'").Replace(blockOfGuide(t, "sql", 1)))
		p = b.open(one)
		check(t, p.Transact(t.Context(), order("plums")))
		b.want(p, "apples", "pears", "plums")
	})
}

func TestDiverged_StoreLostCommit(t *testing.T) {
	onBoth(t, func(t *testing.T, b *bed) {
		p := b.open(one)
		check(t, p.Transact(t.Context(), order("apples")))
		empty := newBed(t, b.database)
		_, err := empty.tryOpen(one)
		wantError(t, err, oncelog.ErrDiverged)
		check(t, p.Transact(t.Context(), order("pears"))) // The mistake has not fenced the running instance.
		b.want(p, "apples", "pears")
	})
}

// A copy of the database lacks the last commit of each slot. The row of the second slot still fits
// the store, but its prepared transaction must wait for the right database.
func TestDiverged_AbortsNothing(t *testing.T) {
	b := onPostgres(t)
	two := sqltx.Options{Concurrency: 2}
	p := b.open(two)
	check(t, p.Transact(t.Context(), order("apples")))
	b.want(p, "apples")
	leaveUnknown(b, p, "pears", (*link).cutClient)
	eventually(t, "both rows are committed", func() bool { return len(b.column(t, "SELECT item FROM orders")) == 2 })
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	wantError(t, p.Close(ctx), context.Canceled)
	b.restartStore()
	b.proxy.down.Store(false)

	_, err := sqltx.Open(t.Context(), b.store, newPostgres(t, shared).direct, sqltx.Options{TransactionalID: "shop"})
	wantError(t, err, oncelog.ErrDiverged)
	b.exec(t, "CREATE TABLE saved AS TABLE oncelog_transactions", "UPDATE oncelog_transactions SET prepared = CASE slot WHEN 0 THEN 'older' ELSE '' END")
	_, err = b.tryOpen(two)
	wantError(t, err, oncelog.ErrDiverged)
	b.exec(t, "UPDATE oncelog_transactions t SET prepared = saved.prepared FROM saved WHERE saved.slot = t.slot")
	b.want(b.open(two), "apples", "pears")
}

func TestOpen_SQLiteSettings(t *testing.T) {
	b := newBed(t, newSQLite(t))
	for settings, durable := range map[string]bool{
		"_journal_mode=OFF&_synchronous=EXTRA":    false,
		"_journal_mode=MEMORY&_synchronous=EXTRA": false,
		"_journal_mode=WAL&_synchronous=NORMAL":   false,
		"_journal_mode=WAL&_synchronous=FULL":     true,
		"_journal_mode=DELETE&_synchronous=FULL":  false,
		"_journal_mode=DELETE&_synchronous=EXTRA": true,
	} {
		b.source = filepath.Join(t.TempDir(), "shop.db") + "?" + settings
		if _, err := b.tryOpen(one); durable && err != nil || !durable && !errors.Is(err, errors.ErrUnsupported) {
			t.Errorf("%s: got %v", settings, err)
		}
	}
}

func TestOpen_OtherDatabase(t *testing.T) {
	b := onPostgres(t)
	schema := b.column(t, "SELECT current_schema()")[0]
	b.exec(t, "CREATE FUNCTION version() RETURNS text LANGUAGE sql AS $$ SELECT '11.4.2-MariaDB' $$")
	b.source += " options=--search_path=" + schema + ",pg_catalog"
	_, err := b.tryOpen(one)
	wantError(t, err, errors.ErrUnsupported)
}

func TestOpen_BadInput(t *testing.T) {
	b := newBed(t, newSQLite(t))
	for _, o := range []sqltx.Options{
		{},
		{TransactionalID: "shop", Concurrency: -1},
		{TransactionalID: "shop", Concurrency: 1025},
		{TransactionalID: "shop", Timeout: -time.Second},
		{TransactionalID: "shop", Timeout: 2 * time.Hour},
	} {
		_, err := sqltx.Open(t.Context(), b.store, b.direct, o)
		wantError(t, err, oncelog.ErrInvalidOptions)
	}
	b.open(one)
	b.exec(t, "UPDATE oncelog_transactions SET slot = 2000000000")
	_, err := b.tryOpen(one)
	wantError(t, err)
}
