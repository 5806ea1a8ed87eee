// Package steer has the commands that look at and change a running broker, oncelog's or any other,
// through Kafka's APIs: group and txn with --server, user, acl and config.
package steer
