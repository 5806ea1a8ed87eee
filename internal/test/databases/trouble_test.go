package databases

import (
	"context"
	"database/sql"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/txn/sqltx"
)

// ignoring returns a function that runs statements and ignores their errors.
func ignoring(statements ...string) func(context.Context, *sql.Tx, *oncelog.Txn) error {
	return func(ctx context.Context, rows *sql.Tx, _ *oncelog.Txn) error {
		for _, statement := range statements {
			_, _ = rows.ExecContext(ctx, statement)
		}
		return nil
	}
}

// wantNoCommit runs each function after an order. Neither the row nor the event may commit, and the slot must go on working.
func wantNoCommit(b *bed, functions ...func(context.Context, *sql.Tx, *oncelog.Txn) error) {
	p := b.open(one)
	for i, f := range functions {
		err := p.Transact(b.t.Context(), orderThen("lost", f))
		if wantError(b.t, err); !strings.Contains(err.Error(), "has ended inside the function") {
			b.t.Errorf("function %d: got %v, want the reason", i, err)
		}
		b.want(p)
	}
	check(b.t, p.Transact(b.t.Context(), order("apples")))
	check(b.t, p.Close(b.t.Context()))
	b.want(b.open(one), "apples")
}

func TestTransact_SQLiteRollsBackInsideFunction(t *testing.T) {
	t.Parallel()
	b := newBed(t, newSQLite(t))
	b.exec(t, "CREATE TABLE customers (name TEXT PRIMARY KEY ON CONFLICT ROLLBACK)", "INSERT INTO customers VALUES ('a')",
		"CREATE TABLE totals (n INTEGER)",
		"CREATE TRIGGER refuse BEFORE INSERT ON totals WHEN NEW.n < 0 BEGIN SELECT RAISE(ROLLBACK, 'negative'); END")
	interrupted := func(ctx context.Context, rows *sql.Tx, events *oncelog.Txn) error {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		return ignoring("INSERT INTO totals WITH RECURSIVE c(n) AS (SELECT 1 UNION ALL SELECT n FROM c) SELECT sum(n) FROM c")(ctx, rows, events)
	}
	wantNoCommit(b, interrupted, ignoring("INSERT INTO customers VALUES ('a')"), ignoring("INSERT INTO totals VALUES (-1)"),
		ignoring("ROLLBACK"), ignoring("INSERT INTO customers VALUES ('a')", "BEGIN"))

	// The function commits the transaction, and with it the mark, before it has changed anything.
	p := b.open(one)
	wantError(t, p.Transact(t.Context(), func(ctx context.Context, rows *sql.Tx, events *oncelog.Txn) error {
		if _, err := events.Send(ctx, "orders", oncelog.Message{}); err != nil {
			return err
		}
		return ignoring("COMMIT")(ctx, rows, events)
	}))
}

func TestTransact_PostgresRollsBackInsideFunction(t *testing.T) {
	withEachDriver(t, func(t *testing.T, b *bed) {
		b.exec(t, "CREATE TABLE parcels (item TEXT REFERENCES orders DEFERRABLE INITIALLY DEFERRED)")
		wantNoCommit(b, ignoring("ROLLBACK"), ignoring("SELECT 1/0", "ROLLBACK AND CHAIN"),
			ignoring("INSERT INTO parcels VALUES ('never ordered')", "COMMIT"))
	})
}

func TestTransact_SavepointsOfFunction(t *testing.T) {
	onBoth(t, func(t *testing.T, b *bed) {
		p := b.open(one)
		check(t, p.Transact(t.Context(), orderThen("apples",
			ignoring("SAVEPOINT a", "INSERT INTO orders VALUES ('undone')", "INSERT INTO orders VALUES ('apples')", "ROLLBACK TO a"))))
		b.want(p, "apples")
	})
}

func TestTransact_SearchPath(t *testing.T) {
	withEachDriver(t, func(t *testing.T, b *bed) {
		other := b.column(t, "SELECT current_schema()")[0] + "_other"
		b.exec(t, "CREATE SCHEMA "+other)
		db := connect(t, b.driver, b.source)
		db.SetMaxOpenConns(1)
		open := func() *sqltx.Producer {
			p, err := sqltx.Open(t.Context(), b.store, db, sqltx.Options{TransactionalID: "shop"})
			check(t, err)
			return p
		}
		p := open()
		check(t, p.Transact(t.Context(), orderThen("apples", ignoring("SET LOCAL search_path TO "+other))))
		check(t, p.Transact(t.Context(), orderThen("pears", ignoring("SET search_path TO "+other))))
		check(t, p.Close(t.Context()))
		p = open() // The only connection still has the other path.
		b.want(p, "apples", "pears")
		check(t, p.Close(t.Context()))
	})
}

// A connection goes silent at each step of a transaction. Its events must not hold back a later order.
func TestTransact_SilentConnection(t *testing.T) {
	steps := map[string]struct {
		message string
		f       func(context.Context, *sql.Tx, *oncelog.Txn) error
	}{
		"begin":    {"oncelog.in_transaction =", ignoring()},
		"function": {"SELECT 'silence'", ignoring("SELECT 'silence'")},
		"record":   {recordMessage, ignoring()},
		"rollback": {"ROLLBACK", func(context.Context, *sql.Tx, *oncelog.Txn) error { return sql.ErrNoRows }},
	}
	for name, step := range steps {
		t.Run(name, func(t *testing.T) {
			b := onPostgres(t)
			p := b.open(one)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			held, _ := b.proxy.hold(t, step.message)
			result := inBackground(func() error { return p.Transact(ctx, orderThen("lost", step.f)) })
			receive(t, held)
			cancel()
			if name != "function" { // Transact waits for its function, which the driver holds.
				wantError(t, receive(t, result))
			}
			check(t, p.Transact(t.Context(), order("apples")))
			b.want(p, "apples")
		})
	}
}

func TestOpen_SilentConnection(t *testing.T) {
	b := onPostgres(t)
	b.proxy.hold(t, "version()")
	wantError(t, receive(t, inBackground(func() error {
		_, err := b.tryOpen(sqltx.Options{Timeout: time.Millisecond})
		return err
	})), context.DeadlineExceeded)
}

func TestClose_FinishesKnownOutcomes(t *testing.T) {
	onBoth(t, func(t *testing.T, b *bed) {
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		var items []string
		for _, item := range strings.Fields("a b c d e f g h") {
			p := b.open(one)
			check(t, p.Transact(t.Context(), order(item)))
			check(t, p.Close(ended))
			if items = append(items, item); countPrepared(b.store) > 0 {
				t.Fatal("Close has left an acknowledged transaction prepared")
			}
		}

		// A function that is still running is aborted.
		p, running, closed := b.open(one), make(chan struct{}), make(chan struct{})
		result := inBackground(func() error {
			return p.Transact(t.Context(), orderThen("lost", func(context.Context, *sql.Tx, *oncelog.Txn) error {
				close(running)
				<-closed
				return nil
			}))
		})
		receive(t, running)
		check(t, p.Close(ended))
		close(closed)
		wantError(t, receive(t, result), sqltx.ErrStopped, oncelog.ErrClosed)
		b.want(p, items...)
	})
}

// The SQL commit succeeds only after Close has given up.
func TestClose_FinishesLateCommit(t *testing.T) {
	b := onPostgres(t)
	p := b.open(one)
	b.exec(t, "CREATE FUNCTION pause() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN LOCK TABLE gate; RETURN NULL; END $$", "CREATE TABLE gate ()",
		"CREATE CONSTRAINT TRIGGER pause AFTER INSERT ON orders INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION pause()")
	gate, err := b.direct.Begin()
	check(t, err)
	_, err = gate.Exec("LOCK TABLE gate")
	check(t, err)
	result := inBackground(func() error { return p.Transact(t.Context(), order("apples")) })
	b.awaitBlocked(t)
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	wantError(t, p.Close(ended), context.Canceled)
	check(t, gate.Rollback())
	check(t, receive(t, result))
	b.want(p, "apples")
}
