// Package sqltx changes a SQL database and a store in one atomic transaction.
//
//	p, err := sqltx.Open(ctx, store, db, sqltx.Options{TransactionalID: "orders"})
//	…
//	err = p.Transact(ctx, func(ctx context.Context, rows *sql.Tx, events *oncelog.Txn) error {
//		if _, err := rows.ExecContext(ctx, "INSERT INTO orders (item) VALUES ($1)", item); err != nil {
//			return err
//		}
//		_, err := events.Send(ctx, "orders", oncelog.Message{Value: []byte(item)})
//		return err
//	})
//
// Readers at ReadCommitted see the records if and only if the SQL transaction has committed.
//
// # How it works
//
// Transact prepares the store's transaction, and writes its oncelog.PreparedID into the table
// oncelog_transactions in the SQL transaction. The SQL commit therefore decides both sides. After
// a crash, Open reads the table and resolves the transactions that were left prepared.
//
// Each row of the table also names the Producer that owns it. Open replaces the owner before it
// reads the ids, and Transact checks the owner while it holds the row's lock. So the SQL
// transaction of an earlier Producer either commits before Open reads the row, or never commits.
// The same lock makes a Producer wait for a commit whose answer was lost.
//
// # Databases
//
// The package works with any database/sql driver for PostgreSQL, or for SQLite 3.35 or later.
// Open refuses other databases, for which you can call Txn.Prepare and Producer.Resolve yourself.
//
// The database must not lose a commit. On PostgreSQL, the package overrides
// synchronous_commit=off in its own transactions. On SQLite, Open refuses a synchronous setting
// that is too weak. Nothing protects against fsync=off or a failover to an asynchronous replica.
package sqltx

// two_phase.go in package txn has the reasons for the design.
//
// An outbox has the higher throughput. A change waits for two flushes in a row, that of Prepare and that of the
// database. An outbox waits only for the second, and its relay shares one flush among many events. Two-phase commit
// therefore delivers an event sooner, but completes fewer changes per second. Once the writers saturate the processors,
// most of the gain in latency is lost too. The program internal/test/databases/outbox compares the two.
//
// Writing the id to the database while Prepare flushes would need the id before it is durable.
