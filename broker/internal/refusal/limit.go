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
	Decompressed
)

// limitNames has the names in metrics.
var limitNames = [...]string{
	Producers: "producers", Groups: "groups", TransactionalIDs: "transactional_ids", Partitions: "partitions",
	Decompressed: "decompressed_bytes",
}

// AtLimit is New for a request that a limit refuses.
func AtLimit(limit Limit, code errorcode.Code, text string) *Error {
	return &Error{Code: code, Text: text, limit: limit}
}

// ErrProducers refuses a new producer. Clients repeat the request after its code, which Produce and InitProducerId
// adapt.
var ErrProducers = AtLimit(Producers, errorcode.CoordinatorNotAvailable,
	"the broker has too many producers that may still retry a batch; reuse producers instead of creating new ones, "+
		"raise the memory limit or oncelog.producers.max, or set oncelog.producers.min.idle.ms; "+
		"a restart alone does not help, because producers are kept until they have been idle long enough")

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
		if name != "" {
			all[name] = c.byLimit[limit].Load()
		}
	}
	return all
}
