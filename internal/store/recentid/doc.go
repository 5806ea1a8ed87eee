// Package recentid has the rules by which Producer.SendOnce recognizes a repeated id. It does no I/O, takes no lock,
// and gets the time from its caller.
//
// The log is the only durable state. A record carries its id and a [Stamp] in two headers. A running store keeps the
// ids of each topic in a [Table]. After a start or a change of leader, it reads them from the log with a [Survey].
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
// The wall clock only decides where reading begins. It cannot decide more, because a store must distrust it after a
// crash or a step, and would then load the ids of many windows.
package recentid
