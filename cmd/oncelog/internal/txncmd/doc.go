// Package txncmd has the txn command, which shows and aborts transactions. Its flags and rows are the
// same for log directories and for a running broker, which are the two implementations of backend.
package txncmd
