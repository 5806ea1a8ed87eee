package log

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/clock"
	"github.com/oncelog/oncelog/internal/basics/units"
	"github.com/oncelog/oncelog/internal/partition/logscan"
	"github.com/oncelog/oncelog/internal/partition/producerstate"
	"github.com/oncelog/oncelog/internal/partition/quorum"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log/storage"
)

// Options configure a log when it is opened. The zero value is right for Open. Most programs set only Config, and
// perhaps one of the next five fields.
type Options struct {
	// Config has the durability, the sizes and the retention of the log.
	Config Config
	// ReadOnly opens the log without a lock and without changing any file.
	ReadOnly bool
	// Replicated is set if the caller moves the high watermark with AdvanceHighWatermark. After a restart, the high
	// watermark is the one that was recorded last.
	Replicated bool
	// Logger receives a line for each event. The default discards them.
	Logger *slog.Logger
	// Events is called for each event, unless it is nil. It runs without a lock held, and possibly some time
	// after the event.
	Events func(Event)
	// FS is the file system, such as an oncelog.MemFS in a test. The default is that of the machine.
	FS storage.FS

	// Dir is the directory of the log. Open sets it.
	Dir string
	// Partition names the log in events and errors. By default, Open takes it from a directory name such as
	// "orders-0", and errors name the directory.
	Partition storage.TopicPartition
	// ReadAround opens a log that is damaged below its recovery point, so that the undamaged
	// part can be read. Log.Damage returns the damage. It requires ReadOnly, because a damaged
	// log takes no appends.
	ReadAround bool
	// BacklogBytesMax makes appends with DurabilityOS wait for a checkpoint when so many bytes were
	// appended since the last one. The default is no limit.
	BacklogBytesMax int64
	// Workers run the background work of several logs. By default Open starts goroutines for each log, and the
	// callers of a log from Load do that work themselves. With ManualWorkers, Open does no periodic work either.
	Workers *Workers
	// Now returns the current time. The default is time.Now.
	Now func() time.Time

	// A program that keeps the points itself sets the next three fields, and calls Load. If any of them is set, the
	// log stores no points in its directory.

	// Points are the points that were recorded last.
	Points Points
	// Clean is set if the log was closed cleanly, so that all of it is on the disk.
	Clean bool
	// Checkpoints is called to record the points before a deletion or a truncation takes effect.
	Checkpoints Checkpoints

	// The next four fields say who has written the log. They allow recovery to recognize more kinds of damage.

	// OwnOnly is set if this package wrote every segment and none was compacted. Then offsets
	// have no gaps, and a gap is damage.
	OwnOnly bool
	// Chained is set if this package wrote every segment since Kafka last compacted the log.
	// Then each one begins where the one before it ended, also in the log of a compacted
	// topic, which may have gaps inside of segments. After a crash, a segment that begins
	// later follows lost records, and is no part of the log.
	Chained bool
	// LocalOnly is set if Kafka has no tiered storage for the topic. Then missing segments are
	// in no remote store.
	LocalOnly bool
	// CompactedTo is the offset up to which Kafka compacted the log. It may be unknown if
	// another program wrote the log; then the batches show whether it was compacted.
	CompactedTo int64

	// Pieces has the parts of this log that are in the journal and the write buffer of the
	// store. They are read as if they were in the segment files, and Recover writes them there.
	//
	// Deprecated: only a store needs this.
	Pieces []wal.Piece
	// References has the large batches that the journal refers to. They were synced in their
	// segments before.
	//
	// Deprecated: only a store needs this.
	References []Reference
	// Journaled is set if, after an unclean stop, the journal alone determines the log end:
	// JournalEnd or the recovery point, whichever is later. Everything after it is cut, even
	// valid batches.
	//
	// Deprecated: only a store needs this.
	Journaled bool
	// JournalEnd is the log end that the journal has.
	//
	// Deprecated: only a store needs this.
	JournalEnd int64
	// Backing is the write buffer and the journal, and requires Workers. Without it, appends go straight into the
	// segments.
	//
	// Deprecated: only a store needs this.
	Backing Backing
	// Refusals are those of the log that this one replaces.
	//
	// Deprecated: only a store needs this.
	Refusals producerstate.Refusals
	// TopicID is the id of the topic in what Backing stores.
	//
	// Deprecated: only a store needs this.
	TopicID [16]byte
	// Files limits the open segments of several logs.
	//
	// Deprecated: only a store needs this.
	Files *segment.Files
	// Clock measures ages. The default is a clock that uses Now.
	//
	// Deprecated: only a store needs this.
	Clock *clock.Clock

	isCopy     bool // The log is the copy that a store is making of another log.
	isFromOpen bool
	diskShare  int64 // The size at which a segment is rolled because its file system is small; 0 if there is none.

	role    quorum.Role   // the Backing, if it is that of a member of a cluster
	entries []fs.DirEntry // of SetSource
	member  bool          // of SetSource
	dropped bool          // of SetSource
	reached int64         // of SetSource
	gaps    *logscan.Gaps // of SetSource; it overrides OwnOnly, Chained, LocalOnly and CompactedTo
}

// SetSource sets the options that describe the files of the log.
//
// Deprecated: only a store needs this.
func (o *Options) SetSource(s logscan.Source) {
	o.FS, o.Dir, o.Partition, o.TopicID, o.Clean, o.Points, o.gaps = s.FS, s.Dir, s.Partition, s.TopicID, s.Clean, s.Points, &s.Gaps
	o.Pieces, o.References, o.Journaled, o.JournalEnd = s.Pieces, s.References, s.Journaled, s.JournalEnd
	o.member, o.dropped, o.reached, o.entries = s.Member, s.RunDropped, s.Reached, s.Entries
}

func (o Options) withDefaults() Options {
	if o.FS == nil {
		o.FS = vfs.Machine()
	}
	if !o.ReadOnly {
		o.FS = vfs.Guard(o.FS)
	}
	if o.Clock == nil {
		o.Clock = clock.New(o.Now)
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.Logger == nil {
		o.Logger = discard
	}
	o.Config = o.Config.withDefaults()
	o.role, _ = o.Backing.(quorum.Role)
	return o
}

// validateForOpen returns an error that wraps ErrInvalidOptions if Open cannot follow the options.
func (o *Options) validateForOpen(dir string) error {
	err := o.Config.validateStrictly()
	switch {
	case dir == "":
		err = errors.New("the name of the directory is empty")
	case o.Dir != "" && filepath.Clean(o.Dir) != filepath.Clean(dir):
		err = fmt.Errorf("Options.Dir is %s, which is another directory; leave it empty", o.Dir)
	case o.keepsPoints():
		err = errors.New("the log stores its own points, so Points, Clean, Checkpoints and the options of a store must be zero; use Load to keep the points yourself")
	case o.Workers != nil && o.Workers.flushes == nil:
		err = errors.New("Options.Workers is a zero value; use NewWorkers, ManualWorkers or nil")
	case o.ReadAround && !o.ReadOnly:
		err = errors.New("Options.ReadAround requires Options.ReadOnly, because a damaged log takes no appends")
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrInvalidOptions, err)
	}
	return nil
}

// name returns what errors call the log.
func (o *Options) name() string {
	if o.Partition.Topic == "" {
		return o.Dir
	}
	return o.Partition.String()
}

// source returns what the options say about the files of the log.
func (o *Options) source() logscan.Source {
	s := logscan.Source{FS: o.FS, Dir: o.Dir, Partition: o.Partition, TopicID: o.TopicID, Clean: o.Clean, Points: o.Points,
		Pieces: o.Pieces, References: o.References, Journaled: o.Journaled, JournalEnd: o.JournalEnd,
		RunDropped: o.dropped, Reached: o.reached, Member: o.member, Entries: o.entries}
	if s.FS == nil {
		s.FS = vfs.Machine()
	}
	if o.gaps != nil {
		s.Gaps = *o.gaps
		return s
	}
	s.Gaps = logscan.Gaps{Compacted: o.Config.Compact || o.Partition.Internal(), CompactedTo: o.CompactedTo}
	s.Gaps.Tiered = !o.OwnOnly && !o.LocalOnly && !s.Gaps.Compacted && o.CompactedTo == 0
	if o.OwnOnly {
		s.Gaps.Scope = logscan.GapsNowhere
	} else if o.Chained {
		s.Gaps.Scope = logscan.GapsInSegments
	}
	return s
}

// Config has the settings of a log, which in a store come from its topic. The zero value selects every default,
// and deletes nothing.
type Config struct {
	// Durability selects when an append is acknowledged and visible. The default is DurabilityFsync.
	Durability Durability
	// SegmentBytes is the maximum size of a segment, and therefore of an append. The default is 1 GiB.
	// Deletion frees only whole segments, so the disk must have space for several. A log from Open starts a new
	// segment earlier if one would take more than 1 MiB and more than an eighth of its file system.
	SegmentBytes int64
	// SegmentAge is the age of the active segment at which the next append starts a new one. The default is 7
	// days.
	SegmentAge time.Duration
	// IndexIntervalBytes is the number of log bytes between two index entries. The default is 4096.
	IndexIntervalBytes int
	// IndexBytesMax is the maximum size of an index file. A full index starts a new segment. The default is 10
	// MiB.
	IndexBytesMax int
	// BatchBytesMax is the size of the largest batch that Append accepts. The default is 1 MiB plus 12 bytes.
	BatchBytesMax int
	// Timestamps is batch.CreateTime, which is the default, or batch.LogAppendTime.
	Timestamps batch.TimestampType
	// TimestampBeforeMax limits how far a record's timestamp may lie before the clock. By default there is no
	// limit.
	TimestampBeforeMax time.Duration
	// TimestampAfterMax limits how far it may lie after the clock. By default there is no limit.
	TimestampAfterMax time.Duration
	// Delete turns retention on, which removes old segments by RetentionAge and RetentionBytes.
	Delete bool
	// Compact marks the log as compacted. Its records must have keys, and DeleteRecords works only if Delete is
	// set too. Only a store performs the compaction.
	Compact bool
	// RetentionAge is the age at which a segment is removed, if Delete is set. By default there is no limit.
	RetentionAge time.Duration
	// RetentionBytes is the size of the log above which its oldest segments are removed, if Delete is set. By
	// default there is no limit. Only whole segments are removed, so the log can exceed the limit by SegmentBytes.
	RetentionBytes int64
	// ProducerExpiration is the time after which the state of an idle producer is removed. The default is 24
	// hours.
	ProducerExpiration time.Duration
	// ProducersMax limits the number of producers whose state the log keeps. Those that have been idle longest
	// are removed first, but never one with an ongoing transaction. By default there is no limit.
	ProducersMax int
}

// These are the defaults of Config, which are the same as Kafka's.
const (
	DefaultSegmentBytes       = 1 << 30
	DefaultSegmentAge         = 7 * 24 * time.Hour
	DefaultIndexIntervalBytes = 4096
	DefaultIndexBytesMax      = 10 << 20
	DefaultProducerExpiration = 24 * time.Hour
	// SegmentBytesLimit is the maximum size of a segment: positions in it have 32 bits.
	SegmentBytesLimit = 1<<31 - 1
)

// BatchMost returns the size of the largest batch that can be appended, which is the smaller of BatchBytesMax
// and SegmentBytes. It does not fill in defaults, so call it on the result of Log.Config.
func (c Config) BatchMost() int { return int(min(int64(c.BatchBytesMax), c.SegmentBytes)) }

func (c Config) withDefaults() Config {
	if c.Durability == DurabilityDefault {
		c.Durability = DurabilityFsync
	}
	c.SegmentBytes = orDefault(c.SegmentBytes, DefaultSegmentBytes)
	c.SegmentBytes = min(c.SegmentBytes, SegmentBytesLimit)
	c.SegmentAge = orDefault(c.SegmentAge, DefaultSegmentAge)
	c.IndexIntervalBytes = orDefault(c.IndexIntervalBytes, DefaultIndexIntervalBytes)
	c.IndexBytesMax = orDefault(c.IndexBytesMax, DefaultIndexBytesMax)
	c.BatchBytesMax = orDefault(c.BatchBytesMax, batch.DefaultSizeMax)
	c.ProducerExpiration = orDefault(c.ProducerExpiration, DefaultProducerExpiration)
	return c
}

// validate returns an error for a configuration with which the log would lose or refuse every record. Other limits
// have no effect if they are negative, as in Kafka.
func (c Config) validate() error {
	switch {
	case c.Durability > DurabilityFsync:
		return fmt.Errorf("Config.Durability is %d; use DurabilityOS, DurabilityFsync or the zero value", c.Durability)
	case c.Timestamps != batch.CreateTime && c.Timestamps != batch.LogAppendTime:
		return fmt.Errorf("Config.Timestamps is %d; use batch.CreateTime or batch.LogAppendTime", c.Timestamps)
	case c.SegmentBytes < 0:
		return errNegative("SegmentBytes", c.SegmentBytes)
	case c.BatchBytesMax < 0:
		return errNegative("BatchBytesMax", c.BatchBytesMax)
	case c.ProducerExpiration < 0:
		return errNegative("ProducerExpiration", c.ProducerExpiration)
	}
	return nil
}

// validateStrictly also refuses settings that do not do what they say. Load accepts those, because programs may
// have relied on that.
func (c Config) validateStrictly() error {
	switch {
	case c.SegmentAge < 0:
		return errNegative("SegmentAge", c.SegmentAge)
	case c.IndexIntervalBytes < 0:
		return errNegative("IndexIntervalBytes", c.IndexIntervalBytes)
	case c.IndexBytesMax < 0:
		return errNegative("IndexBytesMax", c.IndexBytesMax)
	case c.SegmentBytes > SegmentBytesLimit:
		return fmt.Errorf("Config.SegmentBytes is %d, and the limit is %d", c.SegmentBytes, SegmentBytesLimit)
	case !c.Delete && (c.RetentionAge > 0 || c.RetentionBytes > 0):
		return errors.New("Config.RetentionAge and Config.RetentionBytes take effect only if Config.Delete is set too")
	}
	return c.validate()
}

// discard is the default of Options.Logger.
var discard = slog.New(slog.DiscardHandler)

// checkUnits returns an ErrInvalidOptions if a duration in c lacks its unit.
func (c Config) checkUnits() error {
	if err := units.Check(c); err != nil {
		return fmt.Errorf("%w: %w", ErrInvalidOptions, err)
	}
	return nil
}

func errNegative(field string, value any) error {
	return fmt.Errorf("the field Config.%s is %v; use a positive value, or 0 for the default", field, value)
}

func orDefault[T int | int64 | time.Duration](v, otherwise T) T {
	if v == 0 {
		return otherwise
	}
	return v
}

// Durability is a durability mode, which determines what an append survives once it has returned. Greater
// values are stronger.
type Durability uint8

const (
	// DurabilityDefault selects the mode of the log. In a Config it means DurabilityFsync.
	DurabilityDefault Durability = iota
	// DurabilityOS means that the append is in the page cache. It survives a crash of the process, but not a
	// power loss.
	DurabilityOS
	// DurabilityFsync means that the append is on the disk. It survives a power loss.
	DurabilityFsync
)

// String returns the name used in configuration and reports.
func (d Durability) String() string {
	switch d {
	case DurabilityOS:
		return "os"
	case DurabilityFsync:
		return "fsync"
	default:
		return "default"
	}
}

// Points has the offsets from which a log is recovered. A store keeps them in Kafka's checkpoint files, and a log on
// its own in its directory.
//
// [storage.Points] describes the fields: RecoveryPoint, LogStart, HighWatermark, Listed.
type Points = storage.Points

// Checkpoints makes the points of a log durable, for a program that keeps them itself.
type Checkpoints interface {
	// Record returns when the points are durable.
	Record(ctx context.Context, p storage.TopicPartition, points Points) error
}

// Reference is a large batch that the commit journal refers to.
//
// [storage.Reference] describes the fields: Segment, Pos, First, CRC.
//
// Deprecated: only a store needs this.
type Reference = storage.Reference
