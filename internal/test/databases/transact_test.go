package databases

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lib/pq"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/txn/sqltx"
)

// one makes all transactions use the same slot, so that each depends on the end of the one before.
var one = sqltx.Options{Concurrency: 1}

func TestTransact_Commits(t *testing.T) {
	onBoth(t, func(t *testing.T, b *bed) {
		p := b.open(one)
		check(t, p.Transact(t.Context(), order("apples")))
		check(t, p.Transact(t.Context(), func(context.Context, *sql.Tx, *oncelog.Txn) error { return nil }))
		check(t, p.Transact(t.Context(), order("pears")))
		b.want(p, "apples", "pears")
		check(t, p.Close(t.Context()))
		wantError(t, p.Transact(t.Context(), order("late")), sqltx.ErrStopped, oncelog.ErrClosed)
		b.restartStore()
		b.want(b.open(one), "apples", "pears")
	})
}

func TestTransact_FunctionFails(t *testing.T) {
	onBoth(t, func(t *testing.T, b *bed) {
		p, refused := b.open(one), errors.New("refused")
		fail := func(ctx context.Context, then func(*sql.Tx, *oncelog.Txn) error) error {
			return p.Transact(ctx, orderThen("lost", func(ctx context.Context, rows *sql.Tx, events *oncelog.Txn) error {
				ack, err := events.Send(ctx, "orders", oncelog.Message{Value: []byte("stored")})
				if err == nil {
					_, err = ack.Wait(ctx)
				}
				check(t, err)
				return then(rows, events)
			}))
		}
		wantError(t, fail(t.Context(), func(*sql.Tx, *oncelog.Txn) error { return refused }), refused)

		// The unknown outcome of a wait inside the function is not that of the transaction.
		wantError(t, fail(t.Context(), func(*sql.Tx, *oncelog.Txn) error { return errors.Join(oncelog.ErrOutcomeUnknown, refused) }), refused)

		ctx, cancel := context.WithCancel(t.Context())
		wantError(t, fail(ctx, func(*sql.Tx, *oncelog.Txn) error { cancel(); return nil }), context.Canceled)
		wantError(t, p.Transact(ctx, order("lost")), context.Canceled)

		wantError(t, fail(t.Context(), func(rows *sql.Tx, _ *oncelog.Txn) error { return rows.Rollback() }), sql.ErrTxDone)
		wantError(t, fail(t.Context(), func(_ *sql.Tx, events *oncelog.Txn) error { return events.Abort(t.Context()) }), oncelog.ErrTxnEnded)

		func() {
			defer func() {
				if got := recover(); got != refused {
					t.Errorf("got the panic %v, want that of the function", got)
				}
			}()
			t.Error(fail(t.Context(), func(*sql.Tx, *oncelog.Txn) error { panic(refused) }))
		}()

		check(t, p.Transact(t.Context(), order("apples")))
		b.want(p, "apples")
	})
}

func TestTransact_TimeoutKeepsProducer(t *testing.T) {
	b := onPostgres(t)
	p := b.open(sqltx.Options{Concurrency: 1, Timeout: 2 * time.Second})
	wantError(t, p.Transact(t.Context(), orderThen("slow", func(ctx context.Context, _ *sql.Tx, _ *oncelog.Txn) error {
		<-ctx.Done()
		return nil
	})), context.DeadlineExceeded)
	check(t, p.Transact(t.Context(), order("apples")))
	b.want(p, "apples")
}

func TestTransact_CommitRefused(t *testing.T) {
	onBoth(t, func(t *testing.T, b *bed) {
		b.exec(t, "CREATE TABLE parcels (item TEXT REFERENCES orders DEFERRABLE INITIALLY DEFERRED)")
		p := b.open(one)
		err := p.Transact(t.Context(), orderThen("lost", func(ctx context.Context, rows *sql.Tx, _ *oncelog.Txn) error {
			_, err := rows.ExecContext(ctx, "INSERT INTO parcels VALUES ('never ordered')")
			check(t, err)
			return nil
		}))
		wantError(t, err)
		if !strings.Contains(strings.ToLower(err.Error()), "foreign key") {
			t.Errorf("got %v, want the reason of the database", err)
		}
		check(t, p.Transact(t.Context(), order("apples")))
		b.want(p, "apples")
	})
}

func TestTransact_IgnoredStatementError(t *testing.T) {
	b := onPostgres(t)
	p := b.open(one)
	wantError(t, p.Transact(t.Context(), orderThen("lost", func(ctx context.Context, rows *sql.Tx, _ *oncelog.Txn) error {
		_, err := rows.ExecContext(ctx, "SELECT 1/0")
		wantError(t, err)
		return nil
	})))
	b.want(p)
}

// Two transactions each count the orders and add one. The second to commit is refused at its COMMIT.
func TestTransact_SerializationFailure(t *testing.T) {
	b := onPostgres(t)
	p := b.open(sqltx.Options{Isolation: sql.LevelSerializable})
	count := func(ctx context.Context, rows *sql.Tx, _ *oncelog.Txn) error {
		return rows.QueryRowContext(ctx, "SELECT count(*) FROM orders").Scan(new(int))
	}
	held, release := b.proxy.hold(t, commitMessage)
	loser := inBackground(func() error { return p.Transact(t.Context(), orderThen("pears", count)) })
	receive(t, held)
	check(t, p.Transact(t.Context(), orderThen("apples", count)))
	release()
	err := receive(t, loser)
	wantError(t, err)
	if e, ok := errors.AsType[*pq.Error](err); !ok || e.Code != "40001" {
		t.Fatalf("got %v, want a serialization failure", err)
	}
	b.want(p, "apples")
	check(t, p.Transact(t.Context(), orderThen("pears", count)))
	b.want(p, "apples", "pears")
}

func TestTransact_SerializableSlotsDoNotConflict(t *testing.T) {
	b := onPostgres(t)
	p := b.open(sqltx.Options{Isolation: sql.LevelSerializable})
	b.exec(t, "ANALYZE oncelog_transactions") // The planner now prefers to scan the table.
	held, release := b.proxy.hold(t, commitMessage)
	first := inBackground(func() error { return p.Transact(t.Context(), order("pears")) })
	receive(t, held)
	check(t, p.Transact(t.Context(), order("apples")))
	release()
	check(t, receive(t, first))
	b.want(p, "apples", "pears")
}

func TestTransact_RecordsInOrderOfRowChanges(t *testing.T) {
	onBoth(t, func(t *testing.T, b *bed) {
		const writers, each = 12, 10
		b.exec(t, "CREATE TABLE stock (version INTEGER)", "INSERT INTO stock VALUES (0)")
		p := b.open(sqltx.Options{})
		change := func(ctx context.Context, rows *sql.Tx, events *oncelog.Txn) error {
			var version []byte
			err := rows.QueryRowContext(ctx, "UPDATE stock SET version = version + 1 RETURNING version").Scan(&version)
			if err == nil {
				_, err = events.Send(ctx, "orders", oncelog.Message{Key: []byte("stock"), Value: version})
			}
			return err
		}
		var running sync.WaitGroup
		for range writers {
			running.Go(func() {
				for range each {
					if err := p.Transact(t.Context(), change); err != nil {
						t.Error(err)
					}
				}
			})
		}
		running.Wait()
		check(t, p.Close(t.Context()))
		got, err := readTopic(t.Context(), b.store)
		check(t, err)
		var want []string
		for version := range writers * each {
			want = append(want, strconv.Itoa(version+1))
		}
		if !slices.Equal(got, want) {
			t.Errorf("the topic has the versions %v", got)
		}
	})
}

// A consumer copies a topic into the table, and fails once at each record.
func TestTransact_Offsets(t *testing.T) {
	onBoth(t, func(t *testing.T, b *bed) {
		ctx, p, refused := t.Context(), b.open(sqltx.Options{}), errors.New("refused")
		items := []string{"apples", "pears", "plums"}
		plain, err := b.store.NewProducer(ctx, oncelog.ProducerOptions{})
		check(t, err)
		for _, item := range items {
			_, err := plain.Send(ctx, "orders", oncelog.Message{Value: []byte(item)})
			check(t, err)
		}
		check(t, plain.Close(ctx))
		reader, err := b.store.NewReader(oncelog.ReaderOptions{Topic: "orders", Group: "copy", Isolation: oncelog.ReadCommitted})
		check(t, err)
		defer reader.Close()
		for attempt := range 2 * len(items) {
			records, err := reader.Poll(ctx, 1)
			check(t, err)
			result := []error{refused, nil}[attempt%2]
			err = p.Transact(ctx, func(ctx context.Context, rows *sql.Tx, events *oncelog.Txn) error {
				_, err := rows.ExecContext(ctx, "INSERT INTO orders VALUES ($1)", string(records[0].Value))
				return errors.Join(err, events.SendOffsets(ctx, "copy", reader.Offsets()...), result)
			})
			if !errors.Is(err, result) {
				t.Fatalf("got %v, want %v", err, result)
			}
			check(t, p.Flush(ctx))
			check(t, reader.ToCommitted(ctx))
		}
		b.want(p, items...)
	})
}

func TestTransact_OneConnection(t *testing.T) {
	onBoth(t, func(t *testing.T, b *bed) {
		db := connect(t, b.driver, b.source)
		db.SetMaxOpenConns(1)
		p, err := sqltx.Open(t.Context(), b.store, db, sqltx.Options{TransactionalID: "it's a ünïcode $1 name"})
		check(t, err)
		var results []<-chan error
		var items []string
		for i := range 20 {
			item := fmt.Sprint("item ", i)
			items = append(items, item)
			results = append(results, inBackground(func() error { return p.Transact(t.Context(), order(item)) }))
		}
		for _, result := range results {
			check(t, receive(t, result))
		}
		b.want(p, items...)
		check(t, p.Close(t.Context()))
	})
}

func TestTransact_StoreClosed(t *testing.T) {
	b := onPostgres(t)
	p := b.open(one)
	held, release := b.proxy.hold(t, commitMessage)
	result := inBackground(func() error { return p.Transact(t.Context(), order("apples")) })
	receive(t, held)
	b.restartStore()
	release()
	check(t, receive(t, result)) // The database has decided.
	wantError(t, p.Flush(t.Context()), sqltx.ErrStopped, oncelog.ErrClosed)
	wantError(t, p.Transact(t.Context(), order("late")), sqltx.ErrStopped, oncelog.ErrClosed)
	b.want(b.open(one), "apples")
}

func TestTransact_OverridesAsynchronousCommit(t *testing.T) {
	for setting, want := range map[string]string{"off": "on", "remote_apply": "remote_apply"} {
		t.Run(setting, func(t *testing.T) {
			b := onPostgres(t)
			b.exec(t, "CREATE TABLE seen (setting TEXT)",
				`CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS
					$$ BEGIN INSERT INTO seen VALUES (current_setting('synchronous_commit')); RETURN NULL; END $$`,
				"CREATE CONSTRAINT TRIGGER note AFTER INSERT ON orders INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION note()")
			db := connect(t, b.driver, b.source+" synchronous_commit="+setting)
			db.SetMaxOpenConns(1)
			p, err := sqltx.Open(t.Context(), b.store, db, sqltx.Options{TransactionalID: "shop"})
			check(t, err)
			check(t, p.Transact(t.Context(), order("apples")))
			check(t, p.Close(t.Context()))
			_, err = db.ExecContext(t.Context(), "INSERT INTO orders VALUES ('without sqltx')")
			check(t, err)
			if got := b.column(t, "SELECT setting FROM seen"); !slices.Equal(got, []string{want, setting}) {
				t.Errorf("the commits had the settings %q, want %s in Transact and %s afterwards", got, want, setting)
			}
		})
	}
}

// A conflict in a table rolls the database back too, and takes the place of an error that comes from outdated values.
func TestTransact_ConflictInTable(t *testing.T) {
	onBoth(t, func(t *testing.T, b *bed) {
		ctx, key, refused := t.Context(), []byte("apples"), errors.New("refused")
		check(t, b.store.CreateTopic(ctx, "stock", oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact}))
		stock, err := b.store.OpenTable(ctx, "stock")
		check(t, err)
		defer stock.Close()
		p := b.open(one)
		sell := func(isOvertaken bool, result error) error {
			return p.Transact(ctx, orderThen("apples", func(ctx context.Context, _ *sql.Tx, events *oncelog.Txn) error {
				left, err := events.Get(ctx, stock, key)
				check(t, errors.Join(err, events.Put(ctx, stock, key, append(left, '-'))))
				if isOvertaken {
					check(t, b.store.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error { return tx.Put(ctx, stock, key, []byte("+")) }))
				}
				return result
			}))
		}
		wantError(t, sell(true, nil), oncelog.ErrConflict)
		wantError(t, sell(true, refused), oncelog.ErrConflict)
		wantError(t, sell(false, refused), refused)
		check(t, sell(false, nil))
		wantError(t, p.Transact(ctx, orderThen("pears", func(inner context.Context, _ *sql.Tx, events *oncelog.Txn) error {
			left, err := stock.Get(inner, key)
			check(t, err)
			check(t, b.store.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error { return tx.Put(ctx, stock, key, left) }))
			return events.Put(inner, stock, key, append(left, '-'))
		})), oncelog.ErrConflict)
		if value, err := stock.Get(ctx, key); string(value) != "+-" || err != nil {
			t.Errorf("the table has %q and the error %v", value, err)
		}
		b.want(p, "apples")
	})
}
