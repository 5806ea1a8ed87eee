// Package quota has the rules of Kafka's client quotas. It does no I/O and reads no clock.
//
// A [Table] has the quotas that are set, and finds the [Budget] that applies to a client. A [Meter] tracks the use
// of each budget, and returns for how long its clients must be throttled. Fetches take turns, each with a [Ticket].
//
// Kafka measures a rate over sampled windows, so a client that sends too much alternates between long bursts and
// long pauses. A Meter keeps a credit instead, which grows at the rate of the quota up to what Kafka allows in one
// burst. A client is throttled until its debt is repaid. It therefore gets its quota with requests of any size and
// any number of connections, as long as its debt of bytes stays below [DebtMax]. What exceeds that is not charged.
//
// docs/internals/decisions/quotas.md has the reasons for the design.
package quota
