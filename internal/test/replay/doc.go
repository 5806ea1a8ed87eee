// Package replay sends recorded requests to a broker, over connections within the process, and
// compares its answers with those of a real Apache Kafka broker. It has only tests. The README
// beside the recordings describes their format.
package replay
