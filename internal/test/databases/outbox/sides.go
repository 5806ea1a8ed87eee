package main

import (
	"context"
	"database/sql"
	"errors"
	"time"

	"github.com/lib/pq"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/txn/sqltx"
)

// side is one way to change a row and to publish an event.
type side struct {
	name string
	open func(ctx context.Context, store *oncelog.Store, db *sql.DB, writers int) (publisher, error)
}

type publisher interface {
	// change inserts an order and publishes its event. It is safe for concurrent use.
	change(ctx context.Context, event []byte) error
	// close returns when all events are in the topic.
	close(ctx context.Context) error
}

const (
	topic  = "orders"
	schema = `DROP TABLE IF EXISTS orders, outbox, oncelog_transactions;
		CREATE TABLE orders (id BIGSERIAL PRIMARY KEY, details BYTEA NOT NULL);
		CREATE TABLE outbox (id BIGSERIAL PRIMARY KEY, event BYTEA NOT NULL)`
	insertOrder = "INSERT INTO orders (details) VALUES ($1)"
)

type twoPhase struct {
	producer *sqltx.Producer
	insert   *sql.Stmt
}

func openTwoPhase(ctx context.Context, store *oncelog.Store, db *sql.DB, writers int) (publisher, error) {
	insert, err := db.PrepareContext(ctx, insertOrder)
	if err != nil {
		return nil, err
	}
	p, err := sqltx.Open(ctx, store, db, sqltx.Options{TransactionalID: "orders", Concurrency: 2 * writers})
	return twoPhase{p, insert}, err
}

func (t twoPhase) change(ctx context.Context, event []byte) error {
	return t.producer.Transact(ctx, func(ctx context.Context, rows *sql.Tx, events *oncelog.Txn) error {
		if _, err := rows.StmtContext(ctx, t.insert).ExecContext(ctx, event); err != nil {
			return err
		}
		_, err := events.Send(ctx, topic, oncelog.Message{Value: event})
		return err
	})
}

func (t twoPhase) close(ctx context.Context) error {
	return errors.Join(t.producer.Close(ctx), t.insert.Close())
}

// outbox writes each event into a table, from which a relay in the same process copies it. The
// relay uses no transaction in the store, so it is as fast as it can be, but repeats events after a crash.
type outbox struct {
	db       *sql.DB
	inserts  []*sql.Stmt
	producer *oncelog.Producer
	closing  chan struct{}
	relayed  chan error
}

// relayBatch is the most events that the relay copies at once.
const relayBatch = 1000

func outboxEvery(interval time.Duration) func(context.Context, *oncelog.Store, *sql.DB, int) (publisher, error) {
	return func(ctx context.Context, store *oncelog.Store, db *sql.DB, _ int) (publisher, error) {
		producer, err := store.NewProducer(ctx, oncelog.ProducerOptions{})
		if err != nil {
			return nil, err
		}
		o := &outbox{db: db, producer: producer, closing: make(chan struct{}), relayed: make(chan error, 1)}
		for _, text := range []string{insertOrder, "INSERT INTO outbox (event) VALUES ($1)"} {
			insert, err := db.PrepareContext(ctx, text)
			if err != nil {
				return nil, err
			}
			o.inserts = append(o.inserts, insert)
		}
		go func() { o.relayed <- o.relay(ctx, interval) }()
		return o, nil
	}
}

func (o *outbox) change(ctx context.Context, event []byte) error {
	tx, err := o.db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	for _, insert := range o.inserts {
		if _, err := tx.StmtContext(ctx, insert).ExecContext(ctx, event); err != nil {
			return errors.Join(err, tx.Rollback())
		}
	}
	return tx.Commit()
}

func (o *outbox) close(ctx context.Context) error {
	close(o.closing)
	return errors.Join(<-o.relayed, o.producer.Close(ctx), o.inserts[0].Close(), o.inserts[1].Close())
}

// relay starts a poll once in each interval, and immediately after a full batch or a late poll.
func (o *outbox) relay(ctx context.Context, interval time.Duration) error {
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for last := false; !last; {
		select {
		case <-ticker.C:
		case <-o.closing:
			last = true
		}
		for n := relayBatch; n == relayBatch; {
			var err error
			if n, err = o.copyBatch(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

// copyBatch moves the oldest events to the topic with one flush, and returns their number.
func (o *outbox) copyBatch(ctx context.Context) (int, error) {
	rows, err := o.db.QueryContext(ctx, "SELECT id, event FROM outbox ORDER BY id LIMIT $1", relayBatch)
	if err != nil {
		return 0, err
	}
	defer rows.Close()
	var ids []int64
	for rows.Next() {
		var id int64
		var event sql.RawBytes
		if err := rows.Scan(&id, &event); err != nil {
			return 0, err
		}
		if _, err := o.producer.Send(ctx, topic, oncelog.Message{Value: event}); err != nil {
			return 0, err
		}
		ids = append(ids, id)
	}
	if err := errors.Join(rows.Err(), o.producer.Flush(ctx)); err != nil || len(ids) == 0 {
		return 0, err
	}
	_, err = o.db.ExecContext(ctx, "DELETE FROM outbox WHERE id = ANY($1)", pq.Array(ids))
	return len(ids), err
}
