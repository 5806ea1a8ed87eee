// Package timers keeps records until their time, and then sends them to a destination. It is the state and the handler of
// the pipeline that Store.RunTimers runs. Only [Stats] is safe for concurrent use, and the package has no goroutine.
//
// A timer is a record in an input topic, with its time in a header. [Timers.Accept] puts it into the table TOPIC.pending,
// or deletes the timer that it cancels. [Timers.Tick] sends the due ones and deletes them in the same transaction. Memory
// has only the table's index and the order of the timers. One compacted topic for both the requests and the state would be
// wrong: the tombstone of a fired timer can land after its replacement, which compaction would then delete.
//
// Tick fires up to the time before which the worker has handled all records of the input, and never up to the present
// time. So a cancellation that was appended before its timer's time has taken effect by then, however late it commits.
// At the limit, Accept also fires up to the time at which its record was appended, so the input has LogAppendTime.
// The table also has the position in the input, because a deleted or reset offset would deliver old timers again.
//
// No record may stop the timers, because it would do so after each restart too. A refused Send ends a pipeline, so each
// record is compared with the rules of its topic first. What cannot be kept or delivered goes to TOPIC.failed.
package timers
