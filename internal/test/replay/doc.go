// Package replay sends the requests of recordings to a broker, and compares its answers with
// those of a real Apache Kafka broker. The README beside the recordings describes their format.
//
// Its test replays all recordings against package broker, within the process and in artificial
// time. Package differential uses the same [Player] to make recordings.
package replay
