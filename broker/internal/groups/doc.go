// Package groups is the group coordinator. It runs the state machines of package membership, and owns their
// locks, timers, memory and records.
//
// No other package locks a group. Work that must exclude a change of membership, such as an offset commit, is a
// method of Coordinator. The caller authorizes requests, and translates between Kafka's messages and events.
package groups
