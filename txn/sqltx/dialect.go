package sqltx

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"time"
)

// dialect has what differs between PostgreSQL and SQLite. Both accept the placeholders $1, $2 and
// so on, if they first appear in that order.
type dialect struct {
	// guard is an expression that every change of the state table evaluates, for its side effects
	// on the rest of the SQL transaction.
	guard string
	// isolation is the level at which a statement waits for a row's lock and then sees its new value.
	isolation sql.IsolationLevel

	// A SQL transaction can end without an error from database/sql, and later statements then commit
	// by themselves. SQLite rolls back after some errors, and a function can run ROLLBACK. So mark
	// leaves a mark that ends with the transaction. An id is recorded only if checkMark succeeds, if
	// there is such a function, and the expression marked is true. The token is that of one transaction.
	mark, checkMark func(ctx context.Context, tx *sql.Tx, token int64) error
	marked          string

	// locate is a query for the state table's name with its schema, or for NULL if the table is
	// missing. It is empty if a session cannot change the meaning of the plain name.
	locate string
}

var sqlite = dialect{guard: "''", mark: markSQLite, checkMark: checkSQLiteMark, marked: "TRUE"}

// markSQLite writes the token into a temporary table of the connection, which is too small ever to leave the
// cache. A savepoint would be simpler, but makes SQLite copy every changed page into a temporary file, and a
// container may have no directory for that.
func markSQLite(ctx context.Context, tx *sql.Tx, token int64) error {
	const create = "CREATE TEMP TABLE IF NOT EXISTS oncelog_mark (id INTEGER PRIMARY KEY, token INTEGER) WITHOUT ROWID"
	if _, err := tx.ExecContext(ctx, create); err != nil {
		return err
	}
	_, err := tx.ExecContext(ctx, "REPLACE INTO temp.oncelog_mark VALUES (1, $1)", token)
	return err
}

// checkSQLiteMark returns an error if the token was rolled back, or if no transaction is open any more.
func checkSQLiteMark(ctx context.Context, tx *sql.Tx, token int64) error {
	var found bool
	const query = "SELECT EXISTS (SELECT 1 FROM temp.oncelog_mark WHERE token = $1)"
	if err := tx.QueryRowContext(ctx, query, token).Scan(&found); err != nil {
		return err
	}
	if !found {
		return errors.New("it was rolled back")
	}
	if _, err := tx.ExecContext(ctx, "BEGIN"); err == nil { // SQLite refuses this inside a transaction.
		return errors.New("the function has committed it")
	}
	return nil
}

func markPostgres(ctx context.Context, tx *sql.Tx, _ int64) error {
	_, err := tx.ExecContext(ctx, "SET LOCAL oncelog.in_transaction = 'on'")
	return err
}

// postgres returns the dialect of PostgreSQL. Its mark is a setting, because a savepoint costs a
// transaction id and forbids SET TRANSACTION.
func postgres(timeout time.Duration) dialect {
	idle := max(min(timeout, lockIdleMax).Milliseconds(), 1)
	return dialect{
		guard:     fmt.Sprintf(postgresGuard, idle),
		isolation: sql.LevelReadCommitted,
		mark:      markPostgres,
		marked:    "coalesce(current_setting('oncelog.in_transaction', true), '') = 'on'",
		locate: `SELECT (SELECT relnamespace::regnamespace::text || '.oncelog_transactions' FROM pg_catalog.pg_class
			WHERE oid = to_regclass('oncelog_transactions'))`,
	}
}

// lockIdleMax is how long PostgreSQL waits for the next statement of a session that has locked a
// row of the state table. It then ends the session, so that a paused or disconnected instance
// cannot block its successor.
const lockIdleMax = 5 * time.Second

// postgresGuard limits the idle time, and makes the commit durable. It keeps every value of
// synchronous_commit that flushes.
const postgresGuard = `set_config('idle_in_transaction_session_timeout', '%d', true) ||
	CASE current_setting('synchronous_commit') WHEN 'off' THEN set_config('synchronous_commit', 'on', true) ELSE '' END`

// detect returns the dialect of a database.
func detect(ctx context.Context, db *sql.DB, timeout time.Duration) (dialect, error) {
	if err := db.PingContext(ctx); err != nil {
		return dialect{}, fmt.Errorf("connect to the database: %w", err)
	}
	const want = "want PostgreSQL or SQLite, or call Prepare and Resolve yourself"
	var version string
	notPostgres := db.QueryRowContext(ctx, "SELECT version()").Scan(&version)
	switch {
	case notPostgres == nil && strings.HasPrefix(version, "PostgreSQL "):
		return postgres(timeout), nil
	case notPostgres == nil:
		return dialect{}, fmt.Errorf("%w: the database is %q: %s", errors.ErrUnsupported, version, want)
	}
	if err := db.QueryRowContext(ctx, "SELECT sqlite_version()").Scan(&version); err != nil {
		return dialect{}, fmt.Errorf("identify the database (%s): %w", want, errors.Join(notPostgres, err))
	}
	return sqlite, checkSQLite(ctx, db)
}

// checkSQLite returns an error if a power loss can undo a commit. SQLite does not allow a
// transaction to change the setting.
func checkSQLite(ctx context.Context, db *sql.DB) error {
	var journal string
	var synchronous int
	const query = "SELECT journal_mode, synchronous FROM pragma_journal_mode, pragma_synchronous"
	if err := db.QueryRowContext(ctx, query).Scan(&journal, &synchronous); err != nil {
		return fmt.Errorf("read the settings of SQLite: %w", err)
	}
	if journal == "off" || journal == "memory" {
		return fmt.Errorf("%w: with journal_mode=%s, a crash can tear a commit of SQLite: use a file with journal_mode=WAL", errors.ErrUnsupported, journal)
	}
	needed, name := 2, "FULL"
	if journal == "delete" { // Only EXTRA flushes the removal of the journal, which is the commit.
		needed, name = 3, "EXTRA"
	}
	if synchronous < needed {
		return fmt.Errorf("%w: with journal_mode=%s and synchronous=%d, SQLite can lose a commit: set synchronous=%s in the data source name",
			errors.ErrUnsupported, journal, synchronous, name)
	}
	return nil
}
