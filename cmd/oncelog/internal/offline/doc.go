// Package offline has the commands that work on a data directory without a broker: topics, verify,
// repair, compact, recover and backup. It also has the View through which the txn and group commands
// read directories.
package offline
