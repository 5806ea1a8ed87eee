package txn

import (
	"context"
	"fmt"
	"iter"
	"time"

	"github.com/oncelog/oncelog/internal/basics/clock"
	"github.com/oncelog/oncelog/internal/store/statetopic"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/log/storage"
)

// Options of a coordinator. The zero value takes every default.
type Options struct {
	TimeoutMax    time.Duration // largest transaction timeout; 0: 15 min. The limit is 2³¹−1 ms, which means no timeout
	Expiration    time.Duration // time after which an unused transactional id is removed; 0: 7 days
	AbortInterval time.Duration // time until a failed abort after a timeout is retried; 0: 10 s
	ExpiryBatch   int           // number of ids that are removed at a time; 0: 1000
	// StateRecords is the smallest number of records that trimming leaves in a partition
	// of the transaction log. A partition is trimmed when it has more than twice as many
	// records, and more than eight times as many as ids. 0: 30 000. Large records are trimmed
	// earlier: when they take more than 32 MiB, and eight times as much as the current ones.
	StateRecords int
	// TV1 makes the coordinator fence ongoing transactions like a cluster at
	// transaction.version 1: their clients cannot continue. It does not affect which
	// version producers use.
	TV1 bool

	// Foreign is set if Kafka created the transaction log. Records are written in the
	// version of the newest existing record. If there is none, Foreign selects version 0,
	// which every Kafka can read.
	Foreign bool

	// Unplaced is set if a part of the transaction log is in another directory, so that
	// the partition of an id cannot be determined. It is the reason, and the coordinator
	// changes nothing then.
	Unplaced error
	// Assumed is set if the transaction log is assumed to be complete without proof. A
	// partition may then have an ongoing transaction whose record is in another
	// directory. The error says what would prove that the log is complete.
	Assumed error

	// ReadOnly makes the coordinator read the transaction log without changing anything.
	// Calls that would change something return log.ErrReadOnly.
	ReadOnly bool
	// CompleteDecided makes Open complete decided transactions even with ReadOnly. It is
	// for programs that prepare a directory for another program. If partitions are Torn, Open
	// also ends what may have lost records, which that program could not know.
	CompleteDecided bool
	// Torn reports whether a partition may have lost published records, because they were
	// only in the page cache when the power was lost. Open aborts the ongoing
	// transactions in such partitions. The ids in such a partition of the transaction log get
	// new producer ids, which fences their producers. nil: none.
	Torn func(storage.TopicPartition) bool
	// Whole is called by Open after the records for all of that are
	// durable. Torn need not report these partitions at the next Open. May be nil.
	Whole func()

	Now    func() time.Time // nil: time.Now
	Clock  *clock.Clock     // for timeouts and expiration; nil: a clock based on Now
	Events func(Event)      // called without locks; must not call the coordinator; may be nil
	// Manual disables background work. The program must call Work instead.
	Manual bool
}

func (o Options) withDefaults() Options {
	if o.TimeoutMax == 0 {
		o.TimeoutMax = 15 * time.Minute
	}
	o.TimeoutMax = min(o.TimeoutMax, noTimeout*time.Millisecond)
	if o.Expiration == 0 {
		o.Expiration = statetopic.IDExpirationDefault
	}
	if o.AbortInterval == 0 {
		o.AbortInterval = 10 * time.Second
	}
	if o.ExpiryBatch == 0 {
		o.ExpiryBatch = 1000
	}
	if o.StateRecords == 0 {
		o.StateRecords = statetopic.RecordsDefault
	}
	if o.Torn == nil {
		o.Torn = func(storage.TopicPartition) bool { return false }
	}
	if o.Whole == nil {
		o.Whole = func() {}
	}
	if o.Clock == nil {
		o.Clock = clock.New(o.Now)
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.Events == nil {
		o.Events = func(Event) {}
	}
	return o
}

// Participants gives the coordinator access to partitions, including those of the
// transaction log and of committed offsets. Its methods must be safe for concurrent use.
type Participants interface {
	// Partition returns the open log of a partition. ErrPartitionGone: its topic was
	// deleted or never created. ErrPartitionElsewhere: the partition exists, but not
	// here. All other errors are considered temporary.
	Partition(storage.TopicPartition) (*log.Log, error)
	// Create creates an internal topic if it does not exist.
	Create(ctx context.Context, name string) error
	// All iterates over the available partitions.
	All() iter.Seq[storage.TopicPartition]
	// StatePartitions and OffsetsPartitions return the numbers of partitions of the two
	// state topics. They must not change.
	StatePartitions() int
	OffsetsPartitions() int
	// Barrier orders durability. After it returns, records that are published in the
	// transaction log or in the partitions next cannot survive a crash without the
	// records that were published in the partitions set before. With a commit journal
	// that orders all of them, it returns at once. It must not keep the lists.
	Barrier(ctx context.Context, set, next []storage.TopicPartition) error
	// ReserveIDs durably reserves n consecutive new producer ids, and returns the first.
	ReserveIDs(ctx context.Context, n int) (first int64, err error)
	// Reserved reports whether a producer id was reserved by ReserveIDs.
	Reserved(id int64) bool
}

// Event reports something that can be of interest to an operator.
type Event struct {
	Kind            EventKind
	TransactionalID string
	Producer        int64 // id
	Partition       storage.TopicPartition
	Err             error
}

// EventKind is the kind of an Event.
type EventKind uint8

const (
	EventTimedOut     EventKind = iota + 1 // an ongoing transaction was aborted after its timeout
	EventFenced                            // an ongoing transaction was aborted because of a newer producer with the same id
	EventExpired                           // an unused id was removed
	EventResumed                           // a transaction that was decided before the start is being completed
	EventOrphanEnded                       // an ongoing transaction that is not in the transaction log was aborted
	EventMarkerFailed                      // a marker could not be written and will be retried
	EventMarkerVoid                        // a partition has a newer epoch than the marker, and needs no marker
	EventTorn                              // an ongoing transaction was aborted because it may have lost records
	EventUnreadable                        // a partition of the transaction log cannot be read; of several in other directories only the first is reported
	EventSkipped                           // a record of the transaction log has an unknown version
)

// String returns the name of the kind for logs.
func (k EventKind) String() string {
	names := [...]string{"", "transaction timed out", "producer fenced", "transactional id expired", "decision resumed",
		"orphaned transaction ended", "marker failed", "marker void", "torn transaction aborted", "transaction log unreadable", "record skipped"}
	if int(k) >= len(names) {
		return fmt.Sprintf("EventKind(%d)", k)
	}
	return names[k]
}
