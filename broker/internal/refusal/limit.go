package refusal

import (
	"errors"
	"sync/atomic"

	"github.com/oncelog/oncelog/broker/errorcode"
)

// Limit is a limit of what clients can make the broker keep.
type Limit uint8

// The limits.
const (
	NoLimit Limit = iota
	Producers
	Groups
	TransactionalIDs
	Partitions
	Connections
	Decompressed
)

// limitNames has the names in metrics.
var limitNames = [...]string{
	Producers: "producers", Groups: "groups", TransactionalIDs: "transactional_ids", Partitions: "partitions",
	Connections: "connections", Decompressed: "decompressed_bytes",
}

// String returns the name of the limit in metrics.
func (l Limit) String() string { return limitNames[l] }

// remedies says what an operator can do at each limit.
var remedies = [...]string{
	Producers: "raise the memory limit or oncelog.producers.max, reuse producers instead of creating new ones, " +
		"or set oncelog.producers.min.idle.ms; a restart of the broker alone does not help",
	Groups:           "raise the memory limit or oncelog.groups.max.bytes, delete groups, or lower offsets.retention.minutes",
	TransactionalIDs: "raise the memory limit or oncelog.transactional.ids.max.bytes, or lower transactional.id.expiration.ms",
	Partitions:       "raise the memory limit or oncelog.partitions.max, or delete topics",
	Connections:      "raise the memory limit, the limit on open files or max.connections, or close unused clients",
	Decompressed:     "raise the memory limit or oncelog.decompressed.max.bytes",
}

// Remedy returns what an operator can do at the limit.
func (l Limit) Remedy() string { return remedies[l] }

// AtLimit is New for a request that a limit refuses.
func AtLimit(limit Limit, code errorcode.Code, text string) *Error {
	return &Error{Code: code, Text: text, limit: limit}
}

// ErrProducers refuses a producer in a further partition. Clients repeat the request after its code, which Produce
// adapts.
var ErrProducers = AtLimit(Producers, errorcode.CoordinatorNotAvailable,
	"the broker has too many producers that may still retry a batch; "+Producers.Remedy())

// Counts has the number of refusals at each limit. The zero value is ready to use, also concurrently.
type Counts struct {
	byLimit [len(limitNames)]atomic.Int64
}

// Add counts an error if it is from AtLimit, and reports whether it is.
func (c *Counts) Add(err error) bool {
	refused, ok := errors.AsType[*Error](err)
	if !ok || refused.limit == NoLimit {
		return false
	}
	c.byLimit[refused.limit].Add(1)
	return true
}

// ByName returns the counts of all limits.
func (c *Counts) ByName() map[string]int64 {
	all := map[string]int64{}
	for limit, name := range limitNames {
		if name != "" && Limit(limit) != Connections { // They have a counter of their own.
			all[name] = c.byLimit[limit].Load()
		}
	}
	return all
}
