package txn

import (
	"context"
	"fmt"
	"iter"
	"time"

	"github.com/oncelog/oncelog/internal/basics/clock"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/store/statetopic"
	"github.com/oncelog/oncelog/log"
)

// Options configures a coordinator. The zero value is ready to use: a field that is left at zero takes its
// default.
type Options struct {
	//lint:ignore U1000 owner.Inside uses it.
	optionsAccess

	// TimeoutMax is the longest transaction timeout that a producer may request. The default is 15 minutes.
	// TimeoutMax is capped at 2³¹−1 ms, and a producer that requests this value has no timeout.
	TimeoutMax time.Duration
	// Expiration is the time after which an unused transactional id is removed. The default is 7 days. A store never
	// removes the id of an open oncelog.Producer.
	Expiration time.Duration
	// AbortInterval is how long the coordinator waits before it retries a failed abort of a transaction that has
	// timed out. The default is 10 s.
	AbortInterval time.Duration
	// ExpiryBatch is the number of unused ids that are removed at a time. The default is 1,000.
	ExpiryBatch int
	// StateRecords is the smallest number of records that pruning leaves in a partition of the transaction log.
	// A partition is pruned when it has more than twice this many records, and more than eight records for each
	// id. It is also pruned when it has more than 32 MiB, and more than eight times the size of its current records.
	// The default is 30,000.
	StateRecords int
	// TV1 makes the coordinator fence an ongoing transaction as Kafka does with transaction.version 1, so that
	// its client cannot continue. It does not affect which protocol version producers use.
	TV1 bool

	// ReadOnly makes the coordinator read the transaction log without changing anything.
	// Calls that would change something return log.ErrReadOnly.
	ReadOnly bool
	// Torn reports whether a partition may have lost records that were only in the page cache when the power
	// failed. Open aborts the ongoing transactions in such partitions. If the partition belongs to the
	// transaction log, its ids get new producer ids, which fences their producers. By default, every log with
	// log.DurabilityOS is assumed to have lost records. Set Torn if you know more, for example that the machine has
	// kept running.
	Torn func(log.TopicPartition) bool
	// Whole, if it is not nil, is called by Open once the aborts and new producer ids that Torn has caused are
	// durable. After that call, Torn need not report the same partitions at the next Open.
	Whole func()

	// Now returns the current time. The default is time.Now.
	Now func() time.Time
	// Events is called for each event, unless it is nil. It runs without a lock held, but must not call the
	// coordinator.
	Events func(Event)
	// Manual disables background work. The program must call Work instead.
	Manual bool

	host hostOptions
}

// hostOptions are the options that only a store and the command set.
type hostOptions struct {
	// Foreign is set if Kafka created the transaction log. The coordinator writes records in the version of the
	// newest existing record. If there is none, Foreign selects version 0, which every Kafka can read.
	Foreign bool
	// Unplaced is set if a part of the transaction log is in another directory, so that the partition of an id
	// cannot be determined. The coordinator then changes nothing, and reports this error as the reason.
	Unplaced error
	// Assumed is set if the transaction log is assumed to be complete without proof. A
	// partition may then have an ongoing transaction whose record is in another
	// directory. The error says what would prove that the log is complete.
	Assumed error
	// CompleteDecided makes Open complete the decided transactions even with ReadOnly. Use it to prepare a
	// directory for another program. If Torn reports partitions, Open also aborts the transactions that may
	// have lost records, because the other program could not know about the loss.
	CompleteDecided bool
	// Clock measures timeouts and expiration. The default is a clock that uses Now.
	Clock *clock.Clock
}

// optionsInside gives this module the hostOptions. owner.Inside returns it.
type optionsInside struct{ Of *Options }

type optionsAccess = owner.Access[optionsInside]

func (in optionsInside) Host() *hostOptions { return &in.Of.host }

func (o Options) withDefaults(p Participants) Options {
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
		o.Torn = func(tp log.TopicPartition) bool {
			l, err := p.Partition(tp)
			return err == nil && l.Config().Durability == log.DurabilityOS
		}
	}
	if o.Whole == nil {
		o.Whole = func() {}
	}
	if o.host.Clock == nil {
		o.host.Clock = clock.New(o.Now)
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
//
// All partitions of a transaction are logs in this process, and a log must belong to one coordinator only.
//
// The transaction log is the topic __transaction_state, whose partitions are numbered from 0. One partition is
// enough. Open each partition with log.Open and the zero log.Config, because the coordinator removes old records
// itself. Only AddOffsets and OffsetsPartition need __consumer_offsets, so other programs can leave it out.
type Participants interface {
	// Partition returns the open log of a partition. It returns ErrPartitionGone if the topic was deleted or
	// never created, and ErrPartitionElsewhere if the partition exists but is not here. The coordinator treats
	// all other errors as temporary.
	Partition(log.TopicPartition) (*log.Log, error)
	// Create creates all partitions of an internal topic if it does not exist. The coordinator calls it when it
	// first needs a topic for which Partition returns ErrPartitionGone.
	Create(ctx context.Context, name string) error
	// All iterates over the available partitions, including those of the internal topics.
	All() iter.Seq[log.TopicPartition]
	// StatePartitions and OffsetsPartitions return the partition counts of __transaction_state and
	// __consumer_offsets. The counts must be at least 1, and must not change, even across restarts.
	StatePartitions() int
	OffsetsPartitions() int
	// Barrier ensures that earlier writes become durable no later than the writes that follow. The earlier writes are
	// the records that were appended to the partitions in set before the call. The following writes are the records
	// that are appended after the call to the transaction log or to a partition in next. If any of the following
	// writes survives a crash, all the earlier writes must survive too. If one journal orders all these partitions,
	// Barrier can return at once. With logs from log.Open, call Sync concurrently on the logs of set, and skip the
	// partitions that are gone. Barrier must not keep the slices.
	Barrier(ctx context.Context, set, next []log.TopicPartition) error
	// ReserveIDs durably reserves n consecutive new producer ids, and returns the first. Ids are not negative,
	// and must never be reserved twice, even after a crash.
	ReserveIDs(ctx context.Context, n int) (first int64, err error)
	// Reserved reports whether a producer id was reserved by ReserveIDs, also before a restart. Open aborts a
	// transaction that the transaction log does not know only if its producer id was reserved.
	Reserved(id int64) bool
}

// Event reports something that an operator may want to know. The fields that do not apply to its kind are zero.
type Event struct {
	Kind            EventKind
	TransactionalID string
	// Producer is the producer id.
	Producer  int64
	Partition log.TopicPartition
	Err       error
}

// EventKind is the kind of an Event.
type EventKind uint8

const (
	// EventTimedOut reports that an ongoing transaction was aborted after its timeout.
	EventTimedOut EventKind = iota + 1
	// EventFenced reports that an ongoing transaction was aborted by a newer producer with the same id, or by
	// Abort.
	EventFenced
	// EventExpired reports that an unused transactional id was removed.
	EventExpired
	// EventResumed reports that a transaction that was decided before startup is being completed.
	EventResumed
	// EventOrphanEnded reports that an ongoing transaction was aborted because the transaction log does not
	// list it.
	EventOrphanEnded
	// EventMarkerFailed reports that a marker could not be written. The coordinator tries again.
	EventMarkerFailed
	// EventMarkerVoid reports that a partition needs no marker, because it has a newer epoch than the marker.
	EventMarkerVoid
	// EventTorn reports that an ongoing transaction was aborted because it may have lost records.
	EventTorn
	// EventUnreadable reports that a partition of the transaction log cannot be read. If several are in other
	// directories, only the first is reported.
	EventUnreadable
	// EventSkipped reports that a record of the transaction log was skipped, because its version is unknown.
	EventSkipped
	// EventPruningFailed reports the first of a series of failures to shorten the transaction log. The coordinator
	// tries again, and the log grows meanwhile.
	EventPruningFailed
)

// String returns the name of the kind for logs.
func (k EventKind) String() string {
	names := [...]string{"", "transaction timed out", "producer fenced", "transactional id expired", "decision resumed",
		"orphaned transaction ended", "marker failed", "marker void", "torn transaction aborted", "transaction log unreadable", "record skipped",
		"pruning of the transaction log failed"}
	if int(k) >= len(names) {
		return fmt.Sprintf("EventKind(%d)", k)
	}
	return names[k]
}
