// Package recentid has the ids by which Producer.SendOnce recognizes a repeated request.
//
// The log is the only durable state. A record carries its id and a [Stamp] in two headers. A running store keeps the
// ids of each topic in a [Table]. After a start or a change of leader, it reads them from the log with a [Survey].
// Those types do no I/O, take no lock, and get the time from their caller. A [Registry] joins them to a store, with a
// [Topic] for each name for which SendOnce was called.
//
// # Goroutines and locks
//
// The first call for a topic starts its load on a goroutine of its own, so that a request with a short timeout cannot
// stop it, and a topic whose bucket hangs delays no other. One task sweeps all topics, and its end stops the loads.
// The lock of a Topic is never held during I/O or a warning. Its holder only tries the lock of a producer's accumulator.
//
// # Originals and copies
//
// Pipelines and mirrors copy headers, and programs can write any header. So a stamp has a seal, which is valid only for
// the topic id, the partition and the timestamp of the original. A copy that keeps all three comes after its original
// in the log, and the first record wins. The seal prevents accidents. It does not stop a client that may write to the
// topic from forging a stamp.
//
// # Time
//
// Ids expire by the running time of the store, on which a step of the wall clock has no effect. A stamp has that time
// too, and the number of the run, which is the life of one store or the term of one leader. A record is at least
// as old as its distance from the last stamp of its run, whatever the clocks of the nodes have shown.
//
// The wall clock only decides where reading begins, and which of the loaded ids count for the limit. It cannot decide
// when an id is forgotten, because a store must distrust it after a crash or a step.
package recentid
