// Package offline has the commands that work on a data directory without a broker: topics, txn,
// group, verify, repair, recover and backup. Only recover, repair --apply, txn abort and
// txn hanging --end write to the directory.
package offline
