// Package auth has the broker's users, ACLs and SASL mechanisms.
//
// An Authorizer decides what a user may do. A Mechanism authenticates a client against Passwords, which come from
// the configuration, and Users, which clients manage, or by a token. Users and ACLs are saved in properties of the
// store, and a change applies once it is durable.
//
// The package knows nothing of connections or of the cluster. The caller decides whether a node's copy of the
// users and ACLs is recent enough.
//
// To add a SASL mechanism, implement Mechanism and add it to the table in sasl.go.
package auth
