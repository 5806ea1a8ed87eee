// Package settings reads Kafka's properties, from a file and the environment, and the keys and
// passwords in them. Broker and clients share it.
//
// Reading a value does not fail. Properties collects the problems, each with the origin of its
// value, so that one run names all of them. No message has a secret.
package settings
