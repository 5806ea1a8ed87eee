package oncelog

import (
	"context"
	"fmt"
	"time"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/log"
)

// Event reports something that can be of interest to an operator or the embedding program; see
// Options.Events. It prints as a sentence. Fields that do not apply are zero.
//
//	Kind       EventKind
//	Partition  TopicPartition
//	File       string
//	Group      string
//	From, To   int64 // offsets
//	Bytes      int64
//	Count      int
//	Total      int
//	ValidAfter bool // of EventTailCut: whole batches follow the damage
//	Err        error
//
//	Unacknowledged bool // of EventTailCut: only appends that the crash interrupted were cut
//
//	WaitsFor WaitsFor      // of EventStalled
//	Waited   time.Duration // of EventStalled: duration of the longest wait
type Event = storage.Event

// EventKind is the kind of an Event. It prints in a few words.
type EventKind = storage.EventKind

// Kinds of events.
const (
	EventRecovered         = storage.EventRecovered         // a log was recovered after an unclean stop
	EventTailCut           = storage.EventTailCut           // a torn tail was cut; File is its copy
	EventIndexRebuilt      = storage.EventIndexRebuilt      // an index was unusable and was rebuilt
	EventSnapshotBad       = storage.EventSnapshotBad       // a producer snapshot was ignored
	EventProducerStateLost = storage.EventProducerStateLost // there is no producer snapshot, and the start of the log is missing
	EventLatched           = storage.EventLatched           // an I/O error disabled appends to a partition
	EventNoSpace           = storage.EventNoSpace           // the disk is full; once per shortage
	EventSegmentsDeleted   = storage.EventSegmentsDeleted   // retention or DeleteRecords removed segments
	EventProducersExpired  = storage.EventProducersExpired  // the state of idle producers was removed
	EventPointBeyondEnd    = storage.EventPointBeyondEnd    // the recovery point is after the log end
	EventTransactionCut    = storage.EventTransactionCut    // DeleteRecords removed records of Count ongoing transactions, from offset From up to To
	EventPartitionRefused  = storage.EventPartitionRefused  // a partition is damaged and takes no appends
	EventCheckpointBad     = storage.EventCheckpointBad     // a checkpoint file is damaged, and is corrected by its checksum or treated as empty
	EventMaintenanceFailed = storage.EventMaintenanceFailed // background work failed and will be repeated
	EventDeletionPending   = storage.EventDeletionPending   // files of a deleted topic could not be removed yet
	EventProgress          = storage.EventProgress          // of Open and Snapshot: Count of Total partitions
	EventNoTail            = storage.EventNoTail            // the file system does not support mapping oncelog.tail
	EventVolatile          = storage.EventVolatile          // the directory is lost with the machine or container
	EventRunDropped        = storage.EventRunDropped        // the last write of the commit journal was incomplete; none of it was acknowledged
	EventSetAside          = storage.EventSetAside          // journal, rescue file or oncelog.tail was set aside: because of Options.AcceptForeign, or Err says that it is damaged
	EventReplicated        = storage.EventReplicated        // Count partitions have replicas on other brokers, which do not get what is appended here
	EventOffsetReset       = storage.EventOffsetReset       // offset From of a reader does not exist any more, and it continued at To; see ReaderOptions.Reset
	EventStalled           = storage.EventStalled           // Count appends, flushes or ends of transactions wait for WaitsFor, the longest for Waited, in Partition; reported once until none does
	EventCompactionBegins  = storage.EventCompactionBegins  // at the first start with a cleaner: topic File is compacted from now on
	EventCompacted         = storage.EventCompacted         // offsets From to To were cleaned, which removed Count records and freed Bytes
	EventCompactionFailed  = storage.EventCompactionFailed  // the compaction of a partition has stopped; reported once until it succeeds
	EventTierUploaded      = storage.EventTierUploaded      // the Bytes of offsets From to To are in the bucket
	EventTierReleased      = storage.EventTierReleased      // Count local segments with the offsets From to To were removed; the bucket has them
	EventTierFailed        = storage.EventTierFailed        // the work of tiered storage that File names has failed; reported once until it succeeds
	EventTierRecovered     = storage.EventTierRecovered     // that work succeeds again
	EventTierForked        = storage.EventTierForked        // the store is a copy of another one, and writes to the bucket as history File from now on; Err has the evidence
	EventTierDropped       = storage.EventTierDropped       // the copy of offsets From to To in the bucket was wrong, and was uploaded again
	EventDeadLettersLost   = storage.EventDeadLettersLost   // Count records between the offsets From and To were archived without their dead letters
	EventTierMissing       = storage.EventTierMissing       // the bucket lacks Count segments of a partition; the first is File, with the offsets From to To
	EventTierUnused        = storage.EventTierUnused        // the bucket has Count segments that no partition serves and that are not deleted; the first is File
	EventRecordsGivenUp    = storage.EventRecordsGivenUp    // share group Group has given up Count records of the topic, the last at offset To; at most once a minute
	EventRecordsMissed     = storage.EventRecordsMissed     // Count offsets of the topic were deleted before share group Group had finished them, the last at To; at most once a minute
	EventPartitionsUnread  = storage.EventPartitionsUnread  // a reader of given partitions does not read Count new ones of their topic, with the indexes From to To
)

// WaitsFor is what an operation waits for; see EventStalled.
type WaitsFor = storage.WaitsFor

// Reasons of a wait.
const (
	WaitsForFlush  = storage.WaitsForFlush  // a flush that the disk has not finished
	WaitsForRoom   = storage.WaitsForRoom   // space in the commit journal
	WaitsForMemory = storage.WaitsForMemory // memory of the write buffer
	WaitsForThaw   = storage.WaitsForThaw   // a truncation, a change of level or an unbuffered append, which keep other appends out
	WaitsForSeal   = storage.WaitsForSeal   // segments that are not sealed yet
	WaitsForMarker = storage.WaitsForMarker // a partition that accepts no marker, so that a transaction cannot be completed
)

const (
	stallAfter    = 5 * time.Second // an operation that waits for longer is stalled
	stallInterval = stallAfter / 2  // time between two checks
)

// stallDetector returns the function that reports operations that have waited for too long. It checks the
// lists of waiting operations, so that these need not read the clock.
func (s *Store) stallDetector() func(context.Context) {
	reported := map[WaitsFor]bool{}
	return func(context.Context) { s.reportStalls(s.stallTime(), reported) }
}

// stallTime returns the time by which the logs measure their waits. It is above 0.
func (s *Store) stallTime() time.Duration {
	s.stallEpochOnce.Do(func() { s.stallEpoch = time.Now() })
	return time.Since(s.stallEpoch) + 1
}

// longestWait returns how long the oldest operation that waits for the disk is known to have waited.
func (s *Store) longestWait(now time.Duration) (longest time.Duration) {
	s.catalog.Each(func(_ TopicPartition, l *log.Log, _ error) {
		if l != nil {
			_, since := owner.Inside(l).Stalled(now)
			longest = max(longest, now-since)
		}
	})
	return longest
}

// reportStalls reports each reason once, until no operation stalls for it any more.
func (s *Store) reportStalls(now time.Duration, reported map[WaitsFor]bool) {
	found := map[WaitsFor]Event{}
	add := func(on WaitsFor, n int, waited time.Duration, tp TopicPartition) {
		e := found[on]
		if e.Count += n; waited > e.Waited {
			e.Waited, e.Partition = waited, tp
		}
		found[on] = e
	}
	s.catalog.Each(func(tp TopicPartition, l *log.Log, _ error) {
		if l == nil {
			return
		}
		if on, since := owner.Inside(l).Stalled(now); now-since > stallAfter {
			add(on, 1, now-since, tp)
		}
	})
	if n, waited, tp := owner.Inside(s.transactions).Stalled(stallAfter); n > 0 {
		add(WaitsForMarker, n, waited, tp)
	}
	stalled := 0
	for on, e := range found {
		stalled += e.Count
		if !reported[on] {
			s.stalls.Add(1)
			e.Kind, e.WaitsFor = EventStalled, on
			e.Err = fmt.Errorf("waits for %s since %v", on, e.Waited.Round(time.Second))
			s.catalog.Report(e)
		}
	}
	clear(reported)
	for on := range found {
		reported[on] = true
	}
	s.stalled.Store(int64(stalled))
}
