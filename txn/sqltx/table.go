package sqltx

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/oncelog/oncelog"
)

// table is the part of the state table that belongs to one Options.TransactionalID.
type table struct {
	db        *sql.DB
	name      string // Options.TransactionalID
	isolation sql.IsolationLevel
	// The two forms of swapStatement. They are prepared, because planning costs more than running them.
	swapOwner, swapPrepared *sql.Stmt
}

// row is the state of one slot.
type row struct {
	owner    string             // a random token of the Producer that may change the row
	prepared oncelog.PreparedID // of the last committed transaction
}

const createStatement = `CREATE TABLE IF NOT EXISTS oncelog_transactions (
	name     TEXT    NOT NULL,
	slot     INTEGER NOT NULL,
	owner    TEXT    NOT NULL,
	prepared TEXT    NOT NULL,
	writes   BIGINT  NOT NULL DEFAULT 0,
	PRIMARY KEY (name, slot)
)`

// swapStatement locks a row, sets a column to $4 if it is $3, and returns the row. It creates a
// missing row, without an owner. It counts its writes, because SQLite does not flush an unchanged row.
//
// An UPDATE would scan the small table, and serializable transactions of different slots would
// then conflict. An upsert always uses the index.
const swapStatement = `INSERT INTO oncelog_transactions AS t (name, slot, owner, prepared) VALUES ($1, $2, '', '')
	ON CONFLICT (name, slot) DO UPDATE SET %[1]s = CASE t.%[1]s WHEN $3 THEN $4 ELSE t.%[1]s END, writes = t.writes + 1
	RETURNING owner, prepared, %[2]s`

// openTable checks the database and returns its state table. Close it.
func openTable(ctx context.Context, db *sql.DB, o Options) (*table, error) {
	d, err := detect(ctx, db, o.Timeout)
	if err != nil {
		return nil, err
	}
	t := &table{db: db, name: o.TransactionalID, isolation: d.isolation}
	if err := t.create(ctx); err != nil {
		return nil, err
	}
	if t.swapOwner, err = db.PrepareContext(ctx, fmt.Sprintf(swapStatement, "owner", d.guard)); err != nil {
		return nil, fmt.Errorf("prepare a statement for oncelog_transactions: %w", err)
	}
	if t.swapPrepared, err = db.PrepareContext(ctx, fmt.Sprintf(swapStatement, "prepared", d.guard)); err != nil {
		return nil, errors.Join(fmt.Errorf("prepare a statement for oncelog_transactions: %w", err), t.swapOwner.Close())
	}
	return t, nil
}

// close releases the statements in the background, because that waits for every connection that
// has used them, even for one that hangs. A statement that cannot be released ends with its connection.
func (t *table) close() {
	go func() { _, _ = t.swapOwner.Close(), t.swapPrepared.Close() }()
}

// create creates the table if it is missing. An existing table needs no right to create one.
func (t *table) create(ctx context.Context) error {
	if _, err := t.owners(ctx, 0); err == nil {
		return nil
	}
	// If two instances create the table at once, one of them fails although the table then exists.
	_, notCreated := t.db.ExecContext(ctx, createStatement)
	if _, err := t.owners(ctx, 0); err != nil {
		return errors.Join(err, notCreated)
	}
	return nil
}

// owners returns the owner of each slot that the table has, and of at least n slots.
func (t *table) owners(ctx context.Context, n int) ([]string, error) {
	rows, err := t.db.QueryContext(ctx, "SELECT slot, owner FROM oncelog_transactions WHERE name = $1", t.name)
	if err != nil {
		return nil, fmt.Errorf("read oncelog_transactions: %w", err)
	}
	defer rows.Close()
	owners := make([]string, n)
	for rows.Next() {
		var slot int
		var owner string
		if err := rows.Scan(&slot, &owner); err != nil {
			return nil, fmt.Errorf("read oncelog_transactions: %w", err)
		}
		if slot < 0 || slot >= concurrencyMax {
			return nil, fmt.Errorf("oncelog_transactions has the slot %d, which this package never writes: delete that row", slot)
		}
		for len(owners) <= slot {
			owners = append(owners, "")
		}
		owners[slot] = owner
	}
	if err := rows.Err(); err != nil {
		return nil, fmt.Errorf("read oncelog_transactions: %w", err)
	}
	return owners, nil
}

// errTaken means that another instance has changed an owner since it was read.
var errTaken = errors.New("sqltx: the owner has changed")

// take replaces the owners of all slots, and returns the last committed id of each. It waits for
// SQL transactions that have recorded an id and may still commit. If check refuses the ids, the
// table is unchanged.
func (t *table) take(ctx context.Context, owners []string, owner string, check func([]oncelog.PreparedID) error) (ids []oncelog.PreparedID, err error) {
	err = t.transact(ctx, func(tx *sql.Tx) error {
		for slot, old := range owners {
			r, err := t.swap(ctx, tx, t.swapOwner, slot, old, owner)
			if err == nil && r.owner == "" { // The statement has only created the row.
				r, err = t.swap(ctx, tx, t.swapOwner, slot, "", owner)
			}
			if err != nil {
				return err
			}
			if r.owner != owner {
				return errTaken
			}
			ids = append(ids, r.prepared)
		}
		return check(ids)
	})
	return ids, err
}

// record replaces the id in a slot's row if it is old, and returns the row. The row stays locked
// until tx ends.
func (t *table) record(ctx context.Context, tx *sql.Tx, slot int, old, id oncelog.PreparedID) (row, error) {
	return t.swap(ctx, tx, t.swapPrepared, slot, string(old), string(id))
}

// await returns a slot's row after every SQL transaction that had locked it has ended. It commits
// a write of its own, because only that proves that the earlier commits are durable.
func (t *table) await(ctx context.Context, slot int) (r row, err error) {
	err = t.transact(ctx, func(tx *sql.Tx) error {
		r, err = t.record(ctx, tx, slot, "", "")
		return err
	})
	return r, err
}

func (t *table) swap(ctx context.Context, tx *sql.Tx, statement *sql.Stmt, slot int, old, next string) (r row, err error) {
	var guard string
	err = tx.StmtContext(ctx, statement).QueryRowContext(ctx, t.name, slot, old, next).Scan(&r.owner, &r.prepared, &guard)
	if err != nil {
		return r, fmt.Errorf("write oncelog_transactions: %w", err)
	}
	return r, nil
}

// transact runs f in a SQL transaction of the package's own.
func (t *table) transact(ctx context.Context, f func(*sql.Tx) error) error {
	tx, err := t.db.BeginTx(ctx, &sql.TxOptions{Isolation: t.isolation})
	if err != nil {
		return fmt.Errorf("begin a SQL transaction: %w", err)
	}
	defer rollBack(tx)
	if err := f(tx); err != nil {
		return err
	}
	return commit(ctx, tx)
}

// commit commits tx, which was begun with ctx. After an error, tx may have committed.
func commit(ctx context.Context, tx *sql.Tx) error {
	done := make(chan error, 1)
	go func() { done <- tx.Commit() }() // Some drivers wait for the answer although ctx has ended.
	var err error
	select {
	case err = <-done:
	case <-ctx.Done():
	}
	// If a commit is cancelled while it waits for a replica, PostgreSQL reports success too early.
	if ctx.Err() != nil {
		err = ctx.Err()
	}
	if err != nil {
		return fmt.Errorf("commit the SQL transaction: %w", err)
	}
	return nil
}

// rollBack ends tx unless it has ended. An error does not matter, because a SQL transaction commits
// only on request.
func rollBack(tx *sql.Tx) { _ = tx.Rollback() }
