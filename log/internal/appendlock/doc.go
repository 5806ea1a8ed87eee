// Package appendlock decides who may append to a log next.
//
// The lock is a mutex, under which an append checks, copies and publishes its batch. No append holds the mutex
// during I/O, because a caller cannot stop waiting for a mutex when its context ends. An operation that takes
// long becomes the lock's Holder instead. It then releases the mutex, and the lock keeps other callers out.
//
// # Who waits, who overtakes and who gives up
//
//	holder  what it does                append  Try append  operation  observer
//	None                                enters  enters      enters     enters
//	Write   writes to the page cache    waits   waits       waits      waits
//	Roll    creates the next segment    waits   waits       waits      waits
//	Sync    writes and syncs a batch    waits   gives up    waits      enters
//	Freeze  truncates, or changes mode  waits   gives up    waits      enters
//
//	a caller that arrives while others wait   overtakes them
//	needs no holder, as a buffered append     always
//	would become Write, with a small batch    up to OvertakesMax times in a row
//	would become Write, with a large batch    never
//	would become Sync                         never
//	would become Roll or Freeze               always
//
// An operation, such as a truncation, needs the log for itself. An observer, such as a call of Metrics, only needs
// to see the result of the writes that have begun. Write and Roll are brief: they wait for neither a flush nor a
// lock, so any caller can afford to wait for them. Every wait but an observer's also ends with the caller's context.
// After CloseLocked, every caller enters, and finds the log closed.
//
// # Turns
//
// A caller that has to wait joins a queue. An append has its turn once all callers before it have entered or given
// up, and then yields to no other caller. Otherwise a stream of unbuffered batches could keep it out for ever. A
// release wakes only the first append of the queue, so a long queue costs no more than a short one. The callers that
// need no turn, or that may have to give up, are woken at each change.
//
// # Invariants
//
//   - There is at most one holder, and it changes only with the mutex held.
//   - The mutex comes before the lock of a running write, and before that of the queue. No lock of the log is
//     taken under either.
//   - No write of a holder is running when CloseLocked returns.
//   - Entering, waiting and leaving allocate nothing in steady state.
//
// Package wait explains how the callers sleep.
package appendlock
