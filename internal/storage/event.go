package storage

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/oncelog/oncelog/internal/basics/work"
)

// EventKind is the kind of an Event.
type EventKind uint8

// Kinds of events of one log.
const (
	EventRecovered         EventKind = iota + 1 // a log was recovered after an unclean stop
	EventTailCut                                // a torn tail was cut; File is its copy
	EventIndexRebuilt                           // an index was unusable and was rebuilt
	EventSnapshotBad                            // a producer snapshot was ignored
	EventProducerStateLost                      // there is no producer snapshot, and the start of the log is missing
	EventLatched                                // an I/O error disabled appends to a partition
	EventNoSpace                                // the disk is full; once per shortage
	EventSegmentsDeleted                        // retention or DeleteRecords removed segments
	EventProducersExpired                       // the state of idle producers was removed
	EventPointBeyondEnd                         // the recovery point is after the log end
	EventTransactionCut                         // DeleteRecords removed records of Count ongoing transactions, from offset From up to To
)

// Kinds of events of a store.
const (
	EventPartitionRefused  EventKind = iota + 64 // a partition is damaged and takes no appends
	EventCheckpointBad                           // a checkpoint file is damaged, and is corrected by its checksum or treated as empty
	EventMaintenanceFailed                       // background work failed and will be repeated
	EventDeletionPending                         // files of a deleted topic could not be removed yet
	EventProgress                                // of Open and Snapshot: Count of Total partitions
	EventNoTail                                  // the file system does not support mapping oncelog.tail
	EventVolatile                                // the directory is lost with the machine or container
	EventRunDropped                              // the last write of the commit journal was incomplete; none of it was acknowledged
	EventSetAside                                // journal, rescue file or oncelog.tail was set aside: because of Options.AcceptForeign, or Err says that it is damaged
	EventOffsetReset                             // offset From of a reader does not exist any more, and it continued at To; see ReaderOptions.Reset
	EventReplicated                              // Count partitions have replicas on other brokers, which do not get what is appended here
	EventStalled                                 // Count appends, flushes or ends of transactions wait for WaitsFor, the longest for Waited, in Partition; reported once until none does
	EventCompactionBegins                        // at the first start with a cleaner: topic File is compacted from now on
	EventCompacted                               // offsets From to To were cleaned, which removed Count records and freed Bytes
	EventCompactionFailed                        // the compaction of a partition has stopped; reported once until it succeeds
	EventTierUploaded                            // the Bytes of offsets From to To are in the bucket
	EventTierReleased                            // Count local segments with the offsets From to To were removed; the bucket has them
	EventTierFailed                              // the work of tiered storage that File names has failed; reported once until it succeeds
	EventTierRecovered                           // that work succeeds again
	EventTierForked                              // the store is a copy of another one, and writes to the bucket as history File from now on; Err has the evidence
	EventTierDropped                             // the copy of offsets From to To in the bucket was wrong, and was uploaded again
	EventDeadLettersLost                         // Count records between the offsets From and To were archived without their dead letters
	EventTierMissing                             // the bucket lacks Count segments of a partition; the first is File, with the offsets From to To
	EventTierUnused                              // the bucket has Count segments that no partition serves and that are not deleted; the first is File
	EventRecordsGivenUp                          // share group Group has given up Count records of the topic, the last at offset To; at most once a minute
	EventRecordsMissed                           // Count offsets of the topic were deleted before share group Group had finished them, the last at To; at most once a minute
	EventPartitionsUnread                        // a reader of given partitions does not read Count new ones of their topic, with the indexes From to To
)

var eventNames = [...]string{
	EventRecovered: "recovered", "tail cut", "index rebuilt", "snapshot ignored", "producer state lost", "latched", "no space",
	"segments deleted", "producers expired", "recovery point beyond the log end", "records of ongoing transactions deleted",
	EventPartitionRefused: "partition refused", "checkpoint file ignored", "maintenance failed", "deletion pending", "progress",
	"no mapped tail", "volatile file system", "unfinished run dropped", "set aside", "offset of a reader reset", "replicas elsewhere", "stalled",
	"compaction begins", "compacted", "compaction failed",
	"segment uploaded", "local segments released", "tiering failed", "tiering recovered", "new history in the bucket", "remote segments dropped",
	"dead letters lost", "remote segments missing", "remote segments unused", "records given up", "records missed",
	"partitions unread",
}

// String returns the kind in a few words.
func (k EventKind) String() string {
	if k == 0 || int(k) < len(eventNames) && eventNames[k] != "" {
		return eventNames[k]
	}
	return "unknown"
}

// Event reports something that can be of interest to an operator or the embedding program.
// Fields that do not apply are zero.
type Event struct {
	Kind       EventKind
	Partition  TopicPartition
	File       string
	Group      string
	From, To   int64 // offsets
	Bytes      int64
	Count      int
	Total      int
	ValidAfter bool // of EventTailCut: whole batches follow the damage
	Err        error

	// Unacknowledged is set in an EventTailCut if only appends that the crash interrupted were cut, so that
	// nothing is lost. File is then a temporary copy, which is erased with removed records.
	Unacknowledged bool

	WaitsFor WaitsFor      // of EventStalled
	Waited   time.Duration // of EventStalled: duration of the longest wait
}

// String returns the event as a sentence, for logs.
func (e Event) String() string {
	var b strings.Builder
	if e.Partition != (TopicPartition{}) {
		b.WriteString(e.Partition.String() + ": ")
	}
	b.WriteString(e.what())
	if e.Err != nil && e.Kind != EventStalled { // its text has the error already
		b.WriteString(": " + e.Err.Error())
	}
	return b.String()
}

// what describes the event, without the partition and the error.
func (e *Event) what() string {
	switch e.Kind {
	case EventRecovered:
		return fmt.Sprintf("recovered after an unclean stop: offsets %d to %d, %d bytes checked", e.From, e.To, e.Bytes)
	case EventTailCut:
		if e.Unacknowledged {
			return fmt.Sprintf("appends that the crash interrupted were cut from offset %d on, and none was acknowledged%s",
				e.From, e.file("; a temporary copy is in %s"))
		}
		return fmt.Sprintf("the torn end of the log, %d bytes from offset %d on, was cut%s", e.Bytes, e.From, e.file("; a copy is in %s"))
	case EventIndexRebuilt:
		return "an index was built again" + e.file(": %s")
	case EventSnapshotBad:
		return "a producer snapshot was ignored" + e.file(": %s")
	case EventProducerStateLost:
		return "nothing is known of producers before offset " + fmt.Sprint(e.From)
	case EventLatched:
		return "appends are disabled after an I/O error, until the partition is opened again"
	case EventNoSpace:
		return "the device is full; appends are refused until there is room"
	case EventSegmentsDeleted:
		return fmt.Sprintf("%d segments with %d bytes were deleted; the log starts at offset %d now", e.Count, e.Bytes, e.To)
	case EventProducersExpired:
		return fmt.Sprintf("%d idle producers were forgotten", e.Count)
	case EventPointBeyondEnd:
		return fmt.Sprintf("the recovery point %d is after the end of the log, %d", e.To, e.From)
	case EventTransactionCut:
		return fmt.Sprintf("records of %d ongoing transactions were deleted, from offset %d up to %d", e.Count, e.From, e.To)
	case EventPartitionRefused:
		return "the partition is damaged and takes no appends"
	case EventCheckpointBad:
		return "a checkpoint file is damaged or could not be read" + e.file(": %s")
	case EventMaintenanceFailed:
		if errors.Is(e.Err, work.ErrNotBegun) || errors.Is(e.Err, work.ErrSkipped) {
			return "background work is left for the next run" + e.file(": %s")
		}
		return "background work failed and will be tried again" + e.file(": %s")
	}
	return e.whatOfStore()
}

// whatOfStore does the same as what for the events about the whole directory.
func (e *Event) whatOfStore() string {
	switch e.Kind {
	case EventDeletionPending:
		return "files of a deleted topic could not be removed yet" + e.file(": %s")
	case EventProgress:
		return fmt.Sprintf("%s%d of %d partitions are done", e.file("%s: "), e.Count, e.Total)
	case EventNoTail:
		return "the file system" + e.file(" (%s)") + " does not support the mapped tail; appends at level os go straight into the segments"
	case EventVolatile:
		return "the data directory is lost with the machine or container" + e.file(", because it lies on %s") + "; to keep the data, put it on a disk or a volume"
	case EventRunDropped:
		return "the last write of the commit journal was torn and dropped; none of it was acknowledged"
	case EventSetAside:
		if e.Err != nil {
			return "the rescue file is damaged; a copy was set aside" + e.file(" in %s")
		}
		return "another program wrote after a crash; what only the journal or tail held was set aside" + e.file(" in %s")
	case EventReplicated:
		return fmt.Sprintf("%d partitions have replicas on other brokers, which do not get what is appended here", e.Count)
	case EventOffsetReset:
		return fmt.Sprintf("a reader wanted offset %d, which does not exist, and continued at %d", e.From, e.To)
	case EventPartitionsUnread:
		unread := fmt.Sprintf("partitions %d to %d", e.From, e.To)
		if e.Count == 1 {
			unread = fmt.Sprintf("partition %d", e.From)
		}
		return fmt.Sprintf("a reader of topic %q does not read its new %s; create a new reader, or set ReaderOptions.Topic instead of Partitions", e.Partition.Topic, unread)
	case EventCompactionBegins:
		return fmt.Sprintf("topic %s is compacted from now on: records whose key has a newer one will be removed", e.File)
	case EventCompacted:
		return fmt.Sprintf("compacted up to offset %d: %d records were removed, %d bytes freed", e.To, e.Count, e.Bytes)
	case EventCompactionFailed:
		return "compaction has stopped, and will be tried again"
	case EventDeadLettersLost:
		return fmt.Sprintf("%d records between the offsets %d and %d were archived without their dead letters", e.Count, e.From, e.To)
	case EventRecordsGivenUp:
		return fmt.Sprintf("share group %q has given up %d records of the topic, the last at offset %d of this partition; "+
			"they were rejected or have reached the delivery limit, and only a dead-letter topic keeps them", e.Group, e.Count, e.To)
	case EventRecordsMissed:
		return fmt.Sprintf("up to %d records of the topic were deleted or compacted before share group %q had finished them, "+
			"the last at offset %d of this partition; keep records longer, or add workers", e.Count, e.Group, e.To)
	case EventStalled:
		return fmt.Sprintf("%d operations wait for %s, the longest for %v", e.Count, e.WaitsFor, e.Waited.Round(time.Second))
	}
	return e.whatOfTier()
}

// whatOfTier does the same as what for the events of tiered storage.
func (e *Event) whatOfTier() string {
	switch e.Kind {
	case EventTierUploaded:
		return fmt.Sprintf("offsets %d to %d were uploaded, %d bytes", e.From, e.To, e.Bytes)
	case EventTierReleased:
		return fmt.Sprintf("%d local segments with %d bytes were removed; the offsets below %d are read from the bucket now", e.Count, e.Bytes, e.To)
	case EventTierFailed:
		return "tiered storage failed" + e.file(" to %s") + ", and will try again"
	case EventTierRecovered:
		return "tiered storage is able" + e.file(" to %s") + " again"
	case EventTierForked:
		return "this store may share its past with another one, and writes to the bucket under a new name" + e.file(", %s")
	case EventTierDropped:
		return fmt.Sprintf("the offsets %d to %d were not right in the bucket, and were uploaded again from the disk", e.From, e.To)
	case EventTierMissing:
		return fmt.Sprintf("the bucket has lost %d of the partition's segments, the first with the offsets %d to %d%s; "+
			"unless the disk has them, put the objects back from an older version or a copy of the bucket", e.Count, e.From, e.To, e.file(" in %s"))
	case EventTierUnused:
		return fmt.Sprintf("no partition serves %d of the segments in the bucket%s; they may have the only copy of records, and are not deleted", e.Count, e.file(", such as %s"))
	}
	return e.Kind.String()
}

// file formats the file of the event, or returns "" if it has none.
func (e *Event) file(format string) string {
	if e.File == "" {
		return ""
	}
	return fmt.Sprintf(format, e.File)
}
