package oncelog

import (
	"context"
	"fmt"
	"time"

	"github.com/oncelog/oncelog/internal/partition/cleaner"
)

// CompactionOptions configures the cleaner, which removes records whose key has a newer one from
// topics with CleanupCompact. The zero value is ready to use.
type CompactionOptions struct {
	Disabled bool // nothing is cleaned in the background; Store.Compact still works
	// MapBytes limits the memory for keys, which is taken only during a cleaning. A round has room
	// for one key in 24 bytes; more keys take more rounds. 0: 128 MiB.
	MapBytes int64
	// BytesPerSecond limits what the cleaner reads and writes. With 0 there is no fixed limit, but
	// while appends are flushed it pauses at least three quarters of the time. -1: no pauses.
	BytesPerSecond int64
	Interval       time.Duration // time between two looks for partitions that are due; 0: 15 s
	Parallelism    int           // partitions that are cleaned at the same time; they share MapBytes and BytesPerSecond; 0: 1
}

func (o CompactionOptions) validate() error {
	switch {
	case o.MapBytes != 0 && o.MapBytes < cleaner.MapBytesMin:
		return fmt.Errorf("%w: Compaction.MapBytes is %d, want 0 (128 MiB) or at least %d", ErrInvalidOptions, o.MapBytes, cleaner.MapBytesMin)
	case o.Parallelism < 0 || o.Parallelism > cleaner.ParallelismMax:
		return fmt.Errorf("%w: Compaction.Parallelism is %d, want 0 (one) to %d", ErrInvalidOptions, o.Parallelism, cleaner.ParallelismMax)
	case o.BytesPerSecond < -1 || o.Interval < 0:
		return fmt.Errorf("%w: Compaction has BytesPerSecond %d and Interval %v, want -1 or more, and 0 or more", ErrInvalidOptions, o.BytesPerSecond, o.Interval)
	}
	return nil
}

// ErrNotCompacted reports that a topic may not be compacted: its cleanup policy does not include
// CleanupCompact or is not known, or it is a state topic.
var ErrNotCompacted = cleaner.ErrNotCompacted

// CompactOptions of Store.Compact.
type CompactOptions struct {
	// DryRun changes nothing, and works on a read-only store. If it takes several rounds, a real
	// run frees at least as much as its result says. The error is an fs.ErrNotExist if another
	// process has replaced segments since Open.
	DryRun bool
	// Active includes the segment that takes appends, by beginning a new one first.
	Active bool
	// Progress is called with the bytes that were read and an estimate of their total, which grows
	// with each round. It must not call Compact or Close.
	Progress func(done, total int64)
}

// CompactResult is what a cleaning of a partition did.
type CompactResult struct {
	From, To                int64 // the offsets that were dirty, and are clean now
	Rounds                  int   // 0: no segment could be cleaned
	BytesBefore, BytesAfter int64 // size of the partition, without what was appended meanwhile
	BytesRead, BytesWritten int64
	RecordsRemoved          int64 // without markers of transactions
	Finished                time.Time
	Took                    time.Duration
}

// Compact cleans a partition now, whatever its share of dirty bytes, after a cleaning that is in
// progress. It stays below the last stable offset, and leaves segments alone that are younger than
// CompactionLagMin. Appends and reads continue. The first cleaning that keeps a tombstone starts its
// TombstoneAge, and a later one removes it. In a cluster it cleans only this node's copy, and a
// tombstone stays until every node has cleaned past it at least TombstoneAge ago.
//
// After an error, the segments that were cleaned until then stay so, and the result says how much
// that freed. Errors: ErrNotCompacted, a *CorruptionError, ErrNoSpace, ErrLatched, ErrReadOnly,
// ErrUnknownPartition, ErrClosed, that of ctx.
func (s *Store) Compact(ctx context.Context, tp TopicPartition, o CompactOptions) (CompactResult, error) {
	r, err := s.catalog.Compact(ctx, tp, cleaner.Request(o))
	return CompactResult(r), err
}

// CompactionStatus describes the compaction of a partition.
type CompactionStatus struct {
	// State is "running" or "due", or says why the partition is not cleaned:
	//
	//	"clean"        all segments but the active one are clean
	//	"ratio"        the share of dirty bytes is not above DirtyRatioMin
	//	"lag"          dirty segments are younger than CompactionLagMin
	//	"transaction"  an ongoing transaction keeps dirty segments from being cleaned
	//	"failed"       see Err; it is tried again, at growing intervals
	//	"disabled"     CompactionOptions.Disabled is set
	//	"policy"       the topic is not compacted, or is a state topic; the other fields are zero
	//	"unknown"      its configuration is not known; likewise
	State      string
	CleanTo    int64         // the first dirty offset
	CleanBytes int64         // below CleanTo
	DirtyBytes int64         // from there on, as far as they may be cleaned now
	Last       CompactResult // of the last cleaning since Open that succeeded
	Err        error         // of the last cleaning, if it failed
}

// Compaction describes the compaction of a partition. Errors: those of Find.
func (s *Store) Compaction(tp TopicPartition) (CompactionStatus, error) {
	c, err := s.catalog.Compaction(tp)
	return CompactionStatus{State: c.State, CleanTo: c.CleanTo, CleanBytes: c.CleanBytes, DirtyBytes: c.DirtyBytes, Last: CompactResult(c.Last), Err: c.Err}, err
}
