package datadir

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/log"
)

// SettingsPrefix begins TopicConfig.Settings.
const SettingsPrefix = `{"oncelog":`

// PartitionsMax is the largest number of partitions of a topic.
const PartitionsMax = 100_000

// SegmentBytesMin is the smallest value of SegmentBytes: enough for a batch with a small
// record, or a transaction marker.
const SegmentBytesMin = 256

// TopicConfig is the configuration of a topic. Package oncelog has the same fields in a public
// type, and converts.
type TopicConfig struct {
	Partitions         int                 // of a new topic; 0: 1
	Durability         log.Durability      // 0: the store's
	Cleanup            storage.Cleanup     // 0: nothing is removed
	RetentionAge       time.Duration       // with CleanupDelete; 0: no limit
	RetentionBytes     int64               // of one partition, with CleanupDelete; 0: no limit
	SegmentBytes       int64               // a segment is sealed before it exceeds this, and no append may be larger; 0: the store's
	SegmentAge         time.Duration       // a segment is sealed when its first record is this old; 0: 7 days
	BatchBytesMax      int                 // largest batch that clients may append, at most SegmentBytes; 0: 1 MiB + 12, or what fits into a segment
	Timestamps         batch.TimestampType // CreateTime or LogAppendTime
	TimestampBeforeMax time.Duration       // how much older than the clock a record may be; 0: any
	TimestampAfterMax  time.Duration       // how much newer than the clock; 0: any
	IndexIntervalBytes int                 // bytes of the log between two index entries; 0: 4096
	Extra              string              // text that the program stores with the topic
	Settings           string              // what package topicconfig stores with the topic: one line that begins with SettingsPrefix

	TombstoneAge     time.Duration // with CleanupCompact: how long a tombstone stays after the first cleaning that keeps it; 0: 24 h
	CompactionLagMin time.Duration // a segment with a record younger than this is not cleaned; 0: none
	CompactionLagMax time.Duration // a record older than this makes a cleaning due, also in the active segment; 0: no limit
	DirtyRatioMin    float64       // a cleaning is due when more than this share of the bytes is dirty; 0: 0.5

	Tiered              bool          // sealed segments are uploaded to the bucket of the store
	LocalRetentionAge   time.Duration // with Tiered: an uploaded segment leaves the disk at this age; 0: RetentionAge
	LocalRetentionBytes int64         // with Tiered: the same by the size of a partition on the disk; 0: RetentionBytes
	TierPaused          bool          // with Tiered: nothing more is uploaded, and the bucket keeps what it has
	// TierDeleteOnDisable allows this change to turn Tiered off, which deletes the records that only the
	// bucket has. It is not stored.
	TierDeleteOnDisable bool
}

// Validate returns an error if a field is invalid. Its text has the possible values.
func (t TopicConfig) Validate() error {
	bad := func(format string, args ...any) error {
		return fmt.Errorf("%w: "+format, append([]any{ErrInvalidConfig}, args...)...)
	}
	switch {
	case t.Partitions < 0 || t.Partitions > PartitionsMax:
		return bad("Partitions is %d, want 0 (one) to %d", t.Partitions, PartitionsMax)
	case t.Durability > log.DurabilityFsync:
		return bad("Durability is %d, want DurabilityFsync or DurabilityOS", t.Durability)
	case t.Cleanup > storage.CleanupDelete|storage.CleanupCompact:
		return bad("Cleanup is %d, want CleanupDelete, CleanupCompact or both", t.Cleanup)
	case t.RetentionAge < 0 || t.RetentionBytes < 0:
		return bad("RetentionAge is %v, RetentionBytes %d; 0 means no limit", t.RetentionAge, t.RetentionBytes)
	case (t.RetentionAge > 0 || t.RetentionBytes > 0) && t.Cleanup&storage.CleanupDelete == 0:
		return bad("retention is set, but Cleanup keeps everything: add CleanupDelete")
	case t.SegmentBytes != 0 && (t.SegmentBytes < SegmentBytesMin || t.SegmentBytes > log.SegmentBytesLimit):
		return bad("SegmentBytes is %d, want 0 (the store's) or %d to %d", t.SegmentBytes, SegmentBytesMin, log.SegmentBytesLimit)
	case t.SegmentAge < 0 || t.TimestampBeforeMax < 0 || t.TimestampAfterMax < 0:
		return bad("a duration is negative (SegmentAge %v, TimestampBeforeMax %v, TimestampAfterMax %v)", t.SegmentAge, t.TimestampBeforeMax, t.TimestampAfterMax)
	case t.BatchBytesMax < 0 || t.IndexIntervalBytes < 0:
		return bad("BatchBytesMax is %d, IndexIntervalBytes %d, want 0 (default) or more", t.BatchBytesMax, t.IndexIntervalBytes)
	case t.SegmentBytes != 0 && int64(t.BatchBytesMax) > t.SegmentBytes:
		return bad("BatchBytesMax is %d and SegmentBytes %d, but a batch has to fit into a segment: set SegmentBytes to %d or more, or BatchBytesMax to %d or less",
			t.BatchBytesMax, t.SegmentBytes, t.BatchBytesMax, t.SegmentBytes)
	case t.Timestamps != batch.CreateTime && t.Timestamps != batch.LogAppendTime:
		return bad("Timestamps is %d, want batch.CreateTime or batch.LogAppendTime", t.Timestamps)
	case t.Settings != "" && (!strings.HasPrefix(t.Settings, SettingsPrefix) || strings.Contains(t.Settings, "\n")):
		return bad("Settings is %.40q, want it empty or as the store returned it; Extra is for texts of the program", t.Settings)
	}
	return cmp.Or(t.validateCompaction(), t.validateTier())
}
