// Package settings reads Kafka's properties, from a file and the environment, and the keys and
// passwords in them. Broker and clients share it.
package settings
