// Package membership decides what a group coordinator answers: who is a member of a consumer group,
// and which partitions each member reads. It speaks Kafka's classic protocol (JoinGroup and
// SyncGroup) and KIP-848 (ConsumerGroupHeartbeat), and moves groups between the two. It also has the members
// of share groups (KIP-932).
//
// A Group is a pure state machine: no clock, no I/O, no locks, no goroutines.
//
//	out := g.Step(env, event)
//	out.Records    to be appended to __consumer_offsets, as g.Batches() has them
//	out.Answers    to be released once all that the group has appended is durable
//	out.Timers     to be set or cancelled
//
// # What the caller does
//
// The caller holds a lock for each group over Step and over the append of its records, not over
// the wait for the flush. If the append is refused, the next event is Refused: it undoes the step
// and answers its requests with an error. If a flush fails, or a batch after the first is
// refused, the log does not have what the group says; the caller then drops the group and loads
// it again.
//
// Every member, and every id that was given out, has a session timer at all times. A group without
// timers is Idle: it is what its records say, and the caller need not keep it.
//
// Answers share no memory that a later step changes.
//
// # State
//
// The state of a KIP-848 group or a share group is what its records say. It changes in Apply only, which
// loading uses as well: Apply for each record, then the event Loaded. A classic group is stored
// at the end of each rebalance, in one record, and lives in memory in between.
//
// # Not in this package
//
// Committed offsets are those of internal/store/offsets, and the progress of share groups is that of
// internal/share. Streams groups are recognised by their records, and refused.
package membership
