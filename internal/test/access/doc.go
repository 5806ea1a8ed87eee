// Package access has only a test: it sends requests of every API as users with every kind of
// access rule, and compares what is denied and what is shown with recorded answers of Kafka.
package access
