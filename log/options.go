package log

import (
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/clock"
	"github.com/oncelog/oncelog/internal/basics/units"
	"github.com/oncelog/oncelog/internal/partition/loghost"
	"github.com/oncelog/oncelog/internal/partition/logscan"
	"github.com/oncelog/oncelog/internal/partition/quorum"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/vfs"
)

// Options configure a log when it is opened. The zero value is right for Open. Most programs set only Config, and
// perhaps one of the next five fields.
type Options struct {
	//lint:ignore U1000 owner.Inside uses it.
	optionsAccess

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
	FS FS

	// Dir is the directory of the log. Open sets it.
	Dir string
	// Partition names the log in events and errors. By default, Open takes it from a directory name such as
	// "orders-0", and errors name the directory.
	Partition TopicPartition
	// ReadAround opens a log that is damaged below its recovery point, so that the undamaged
	// part can be read. Log.Damage returns the damage. It requires ReadOnly, because a damaged
	// log takes no appends.
	ReadAround bool
	// BacklogBytesMax makes appends with DurabilityOS wait for a checkpoint once this many bytes have been appended
	// since the last checkpoint. The default is no limit.
	BacklogBytesMax int64
	// Workers run the background work of several logs. By default Open starts goroutines for each log. With
	// ManualWorkers, Open does no periodic work either.
	Workers *Workers
	// Now returns the current time. The default is time.Now.
	Now func() time.Time

	host       loghost.Options
	isCopy     bool // The log is the copy that a store is making of another log.
	isFromOpen bool
	diskShare  int64       // The size at which a segment is rolled because its file system is small; 0 if there is none.
	role       quorum.Role // the Backing, if it is that of a member of a cluster
}

// Host returns the options that only the host of a log sets.
func (in optionsInside) Host() *loghost.Options { return &in.Of.host }

// With returns a copy of the options that has those of a host.
func (in optionsInside) With(host loghost.Options) Options {
	o := *in.Of
	o.host = host
	return o
}

// SetSource sets the options that describe the files of the log.
func (in optionsInside) SetSource(s logscan.Source) {
	o, h := in.Of, &in.Of.host
	o.FS, o.Dir, o.Partition = s.FS, s.Dir, s.Partition
	h.TopicID, h.Clean, h.Points, h.Gaps = s.TopicID, s.Clean, s.Points, &s.Gaps
	h.Pieces, h.References, h.Journaled, h.JournalEnd = s.Pieces, s.References, s.Journaled, s.JournalEnd
	h.Member, h.RunDropped, h.Reached, h.Entries = s.Member, s.RunDropped, s.Reached, s.Entries
}

func (o Options) withDefaults() Options {
	if o.FS == nil {
		o.FS = vfs.Machine()
	}
	if !o.ReadOnly {
		o.FS = vfs.Guard(o.FS)
	}
	if o.host.Clock == nil {
		o.host.Clock = clock.New(o.Now)
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.Logger == nil {
		o.Logger = discard
	}
	o.Config = o.Config.withDefaults()
	o.role, _ = o.host.Backing.(quorum.Role)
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
	h := &o.host
	s := logscan.Source{FS: o.FS, Dir: o.Dir, Partition: o.Partition, TopicID: h.TopicID, Clean: h.Clean, Points: h.Points,
		Pieces: h.Pieces, References: h.References, Journaled: h.Journaled, JournalEnd: h.JournalEnd,
		RunDropped: h.RunDropped, Reached: h.Reached, Member: h.Member, Entries: h.Entries}
	if s.FS == nil {
		s.FS = vfs.Machine()
	}
	if h.Gaps != nil {
		s.Gaps = *h.Gaps
		return s
	}
	s.Gaps.Compacted = o.Config.Compact || o.Partition.Internal()
	s.Gaps.Tiered = !h.OwnOnly && !s.Gaps.Compacted
	if h.OwnOnly {
		s.Gaps.Scope = logscan.GapsNowhere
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
	// segment earlier if the active segment would exceed both 1 MiB and an eighth of its file system.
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
	// TimestampBeforeMax limits how far a record's timestamp may be behind the clock. By default there is no limit.
	TimestampBeforeMax time.Duration
	// TimestampAfterMax limits how far a record's timestamp may be ahead of the clock. By default there is no limit.
	TimestampAfterMax time.Duration
	// Delete turns retention on, which removes old segments by RetentionAge and RetentionBytes.
	Delete bool
	// Compact marks the log as compacted. Its records must have keys, and DeleteRecords works only if Delete is
	// set too. Only a store performs the compaction. A log from Open keeps every record that is appended to it, but
	// you must set Compact to read or replicate a log that was compacted elsewhere.
	Compact bool
	// RetentionAge is the age at which a segment is removed, if Delete is set. By default there is no limit.
	RetentionAge time.Duration
	// RetentionBytes is the size of the log above which its oldest segments are removed, if Delete is set. By
	// default there is no limit. Only whole segments are removed, so the log can exceed the limit by SegmentBytes.
	RetentionBytes int64
	// ProducerExpiration is the time after which the state of an idle producer is removed. The default is 24
	// hours.
	ProducerExpiration time.Duration
	// ProducersMax limits the number of producers whose state the log keeps. The producers that have been idle
	// longest are removed first. A producer with an ongoing transaction is never removed. By default there is no
	// limit.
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

// validateStrictly also refuses settings that do not do what they say. Load accepts those, because a store
// may have recorded them.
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

// Points has the offsets from which a log is recovered, such as the recovery point and the log start. A store keeps
// them in Kafka's checkpoint files. A log from Open keeps them in its own directory.
//
// [storage.Points] describes the fields: RecoveryPoint, LogStart, HighWatermark, Listed.
type Points = storage.Points

// The options of single calls are checked here, for the store too. Code below these checks compares
// with one constant, so an unknown value would silently act as the weakest one.

// check returns an ErrInvalidOptions unless d is one of the constants.
func (d Durability) check() error {
	if d > DurabilityFsync {
		return unknownValue("Durability", uint8(d), "DurabilityDefault, DurabilityOS or DurabilityFsync")
	}
	return nil
}

// check returns an ErrInvalidOptions unless i is one of the constants.
func (i Isolation) check() error {
	if i > ReadUncommitted {
		return unknownValue("Isolation", uint8(i), "ReadUncommitted or ReadCommitted")
	}
	return nil
}

// check returns an ErrInvalidOptions unless f is one of the constants.
func (f Frontier) check() error {
	switch f {
	case FrontierLogStart, FrontierLastStable, FrontierHighWatermark, FrontierLogEnd, FrontierDurable:
		return nil
	}
	return unknownValue("the Frontier", uint8(f), "FrontierLogStart, FrontierLastStable, FrontierHighWatermark, FrontierLogEnd or FrontierDurable")
}

// isValid reports whether every option has a known value. Unlike invalid, it is inlined.
func (o *AppendOptions) isValid() bool {
	return o.Durability <= DurabilityFsync && o.Origin <= OriginCoordinator && o.Reserve <= ReserveAll
}

// invalid returns the error for options that are not valid.
func (o *AppendOptions) invalid() error {
	switch {
	case o.Origin > OriginCoordinator:
		return unknownValue("Origin", uint8(o.Origin), "OriginClient or OriginCoordinator")
	case o.Reserve > ReserveAll:
		return unknownValue("Reserve", uint8(o.Reserve), "ReserveNone, ReserveQuarter, ReserveHalf or ReserveAll")
	}
	return o.Durability.check()
}

func unknownValue(option string, value uint8, want string) error {
	return fmt.Errorf("%w: %s is %d, want %s", ErrInvalidOptions, option, value, want)
}

// CheckDurability returns an ErrInvalidOptions for an unknown mode. It needs no log.
func (inside) CheckDurability(d Durability) error { return d.check() }

// CheckIsolation returns an ErrInvalidOptions for an unknown level. It needs no log.
func (inside) CheckIsolation(i Isolation) error { return i.check() }
