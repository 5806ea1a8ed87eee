package txnsim

import (
	"fmt"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
)

// outcome is what is known of how a transaction ended.
type outcome uint8

const (
	ongoing        outcome = iota
	outcomeUnknown         // a commit was requested and its answer was lost: it may be committed or not
	committed              // final
	aborted                // final
)

// transaction is one transaction of a client.
type transaction struct {
	serial     int
	client     *client
	identity   batch.Producer
	sent       []sent
	first      map[oncelog.TopicPartition]int64 // offset of the first record
	joined     map[oncelog.TopicPartition]bool  // in version 1: partitions that were added
	offset     bool                             // it commits an offset of the client's group, with its serial number as metadata
	consumed   int64                            // that offset
	offsetIn   bool                             // in version 1: the group was added
	notDurable bool                             // something was sent without waiting until it is durable
	outcome    outcome
	settled    bool // its final outcome was answered, or became visible
	// exposed is set if its commit was requested at level os in a store that is all at that level,
	// and nothing has made it durable since.
	exposed        bool
	mayLoseRecords bool         // the power failed while it was exposed: it may have lost any part
	left           map[sent]int // with mayLoseRecords: what was visible after that; nil: not looked at yet

	// These are used only by services.
	prepared oncelog.PreparedID // that Prepare returned
	ending   bool               // its end was requested after Prepare
}

// sent is a record that was accepted.
type sent struct {
	tp    oncelog.TopicPartition
	value string
}

func (t *transaction) String() string {
	return fmt.Sprintf("transaction %d of %s (%v)", t.serial, t.client.id, t.identity)
}

// empty reports whether the transaction has neither records nor an offset.
func (t *transaction) empty() bool { return len(t.sent) == 0 && !t.offset }

// client is a producer with a transactional id.
type client struct {
	id           string
	tv2          bool
	identity     batch.Producer
	ready        bool // it has an identity, and no reason to think that it is fenced
	maybeFenced  bool // something happened that may have fenced it
	sequence     map[oncelog.TopicPartition]int32
	current      *transaction   // nil: no transaction has begun
	transactions []*transaction // in the order in which they began
}

func (c *client) group() string { return "g-" + c.id }

// mayCommit reports whether the group can have an offset from the transaction with a serial number.
// It is lowered when the partition lost records, which Prepare prevents. It is raised only if missesNothing allows that.
func (c *client) mayCommit(serial, offset int64, missesNothing func(from, to int64) bool) bool {
	i := slices.IndexFunc(c.transactions, func(t *transaction) bool { return int64(t.serial) == serial })
	if i < 0 {
		return false
	}
	t := c.transactions[i]
	if offset > t.consumed {
		return missesNothing(t.consumed, offset)
	}
	return offset == t.consumed || t.prepared == ""
}

// restart makes a client start again. A transaction for which no commit was requested can never
// become visible.
func (c *client) restart() {
	c.ready = false
	if t := c.current; t != nil && t.outcome == ongoing {
		t.outcome = aborted
	}
	c.current = nil
}

// request is an answered request, which may be sent again late.
type request struct {
	transaction *transaction
	identity    batch.Producer
	batch       batch.Batch // of a send; nil for an end
	tp          oncelog.TopicPartition
	end         bool // a request to end a transaction
	commit      bool
	next        batch.Producer // what the end returned
}
