package oncelog

import (
	"cmp"
	"fmt"
	"log/slog"
	"math/bits"
	"time"

	"github.com/oncelog/oncelog/internal/basics/clock"
	"github.com/oncelog/oncelog/internal/basics/units"
	"github.com/oncelog/oncelog/internal/partition/cleaner"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/internal/store/topicconfig"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// Options configures a Store. The zero value is ready to use: a field that is left at zero takes
// its default. Here and in all other options, a duration that obviously lacks its unit, such as
// OnceWindow: 300 or RetentionAge: 604800000, is refused.
type Options struct {
	// Durability applies to topics that do not set their own. The default is DurabilityFsync.
	Durability Durability
	// SegmentBytes is the maximum size of a segment, for topics that do not set their own. The
	// default is 1 GiB.
	SegmentBytes int64

	// ReadOnly opens the directory without writing to it or locking it. The directory may be in
	// use, left by a crash, or written by Kafka. The store shows the data as it was at Open, except
	// that a waiting Reader also sees later appends.
	ReadOnly bool

	// MemoryBytes is the size of the write buffer for topics with DurabilityFsync. An append is
	// copied into this memory, and the commit journal makes it durable. All partitions share the
	// buffer, and appends wait while it is full. The default is 64 MiB.
	MemoryBytes int64
	// JournalBytes is the size of the commit journal. The first append that needs the journal creates it, and a clean
	// Close removes it. While it is full, flushes wait until a checkpoint has freed half of it. The default is 64 MiB.
	//
	// Lower it in a program that starts often. Each time such a program runs and appends with DurabilityFsync, the
	// store fills a new journal with up to this many bytes of zeros.
	JournalBytes int64
	// ParallelJournal turns on or off the journal's path for many cores, which writes a backlog in
	// parallel pieces and wakes the appenders in parallel. Both paths give the same guarantees. By
	// default it is on from eight cores (GOMAXPROCS). On such a machine, "oncelog bench suite --only
	// cores" shows which is faster.
	ParallelJournal *bool

	// TailBytes is the size of oncelog.tail, the write buffer for topics with DurabilityOS. It is a
	// memory-mapped file, so its content survives a crash of the process. Appends that do not fit
	// are written directly to their segments. The file is created and removed like the journal.
	// The default is 64 MiB.
	TailBytes int64
	// Direct disables the write buffers and the journal. Every append is then written to its
	// segment, and each partition flushes its own files.
	Direct bool

	// MappedBytes limits how much of the segments is memory-mapped at a time. Reader.Scan, busy
	// tables and fetches with InPlace map segments read-only, in windows of 16 MiB that each take 32 MiB
	// of address space. The mapped pages belong to the page cache, but they count as resident memory of
	// the process. A writable store unmaps a window that has been idle for 20 s. At the limit, a
	// read of 256 KiB or more replaces the least recently used window, and smaller reads copy their
	// data. The default is 4 GiB, or 256 MiB on 32-bit systems, and at most 256 GiB are used.
	MappedBytes int64
	// Pread disables the mapping of segments, so that all reads copy their data. That is faster on
	// some older kernels.
	Pread bool

	// AcceptForeign makes Open continue instead of returning a *ForeignWriterError. That error
	// means that oncelog crashed, and another program then wrote to a log for which the journal or
	// oncelog.tail still has records. Open then sets these files aside as oncelog.*.kept, and the
	// records that were only in them are missing from the logs. It also aborts the ongoing
	// transactions, because they may have lost records.
	AcceptForeign bool

	// MetadataDir is the directory that contains a Kafka cluster's metadata log
	// (__cluster_metadata-0), if the data directory does not contain it. That is Kafka's
	// metadata.log.dir, or the first of its log.dirs. The store only reads the metadata log, to
	// find out whether a transactional id or a group that it lacks could exist in another directory.
	MetadataDir string

	// Kafka makes Open configure topics before it removes any record, so that the topics of a Kafka
	// node get the configurations that they had in Kafka. If it is nil, these topics keep all
	// records until you call ChangeTopic.
	Kafka *KafkaOptions

	// RecoveryParallelism is the number of partitions that are opened, recovered or closed at the
	// same time. The default is twice the number of processors, or one for each 16 MiB of the memory
	// limit (GOMEMLIMIT, or that of the container) if that is less. It is at least 16, and at most a
	// sixteenth of the limit on open files (ulimit -n).
	RecoveryParallelism int
	// OpenSegmentsMax is the number of sealed segments that stay open. Each needs up to four file
	// descriptors and mappings. The default is 1024, or a quarter of the limit on open files if that
	// is less. A segment is also closed after one to two minutes without a reader.
	OpenSegmentsMax int
	// CheckpointInterval is the longest time between an append and the next checkpoint. It limits
	// the work of a recovery. All partitions that were written get their checkpoint together, once in
	// each interval. The default is 30 s.
	CheckpointInterval time.Duration
	// CheckpointBytes brings a partition's checkpoint forward when this many bytes have been
	// appended since the last one. The default is 64 MiB.
	CheckpointBytes int64
	// BacklogBytesMax limits how much of a partition with DurabilityOS is read at startup after a
	// crash. Appends wait for a checkpoint when this many bytes, plus at most 16 MiB, have been
	// appended since the last one. A long burst is then no faster than the disk. By default there is
	// no limit.
	BacklogBytesMax int64
	// RetentionInterval is the time between two retention checks. The default is 5 minutes. If the program appends
	// records to an existing store, the first check comes within 30 s of that append, or in Close if the store is
	// closed sooner. An interval of more than a day turns off this early check, and also all pending cleanup in Close.
	RetentionInterval time.Duration
	// ProducerExpiration is the time after which the state of an idle producer is removed. The
	// default is 24 hours.
	ProducerExpiration time.Duration
	// OffsetsRetention is the time after which the committed offsets of a group are removed, if the group has no
	// members and no open Reader. The group then processes its records again. The offsets of pipelines never expire. By
	// default offsets are kept until Groups.Delete, Groups.DeleteOffsets or DeleteTopic removes them. If package broker
	// opens the store, the default is 7 days, as in Kafka, except for the offsets of Txn.SendOffsets.
	OffsetsRetention time.Duration
	// ProducersMax limits the number of producers whose state a partition keeps. Those that have been idle longest are
	// removed first. By default there is no limit.
	//
	// With default settings, idle producers never expire in a program that is always killed within 14 minutes, which is
	// a hundredth of ProducerExpiration. Set ProducersMax in such a program.
	ProducersMax int

	// OnceWindow is how long Producer.SendOnce remembers an id after its first call. Choose more than the time for
	// which clients repeat a request. An id may be remembered longer, above all after a restart, so do not use it for
	// another request. The default is 5 minutes. If you raise it, raise OnceIDsMax too.
	OnceWindow time.Duration
	// OnceIDsMax limits the number of ids that a topic can get within OnceWindow. Each takes at most 80 bytes of
	// memory. At the limit, SendOnce refuses new ids with ErrTooManyIDs, and forgets none early. The store logs a
	// warning when a topic reaches 80% of the limit. Ids that are older than the window, which the store may remember
	// after a restart, do not count. The default is 10 million, which is 115 ids a second for a window of a day.
	OnceIDsMax int

	// ErasureTime is the time within which a removed record is erased from all files of the
	// directory. A longer time collects more removals for each erasure, so less is written. The
	// default is 15 s, which is also the minimum.
	ErasureTime time.Duration

	// Transactions configures the transaction coordinator. Its StateRecords also applies to
	// committed offsets. Set its ReadOnly if another program ends the transactions of this
	// directory: the store then neither begins nor ends any. Open sets Torn and Whole, and also
	// Now if it is nil. The events of transactions, such as a timeout, go to Transactions.Events
	// and not to Options.Events.
	Transactions TransactionOptions

	// Compaction configures the cleaner, which compacts the topics with CleanupCompact.
	Compaction CompactionOptions
	// Tier configures tiered storage and restore points.
	Tier TierOptions

	// Manual disables all background work and concurrency, so that simulations are reproducible.
	// Call Store.Work to do the pending work.
	Manual bool

	// Now is the clock for append times, retention and expiration. The default is time.Now.
	Now func() time.Time
	// FS is the file system. The default is that of the operating system.
	FS FS
	// Logger receives the store's log messages. By default the store logs nothing, except that pools and pipelines
	// report failed jobs, long waits and skipped records to slog.Default. The warnings about the limits of SendOnce go
	// there too.
	Logger *slog.Logger
	// Events is called for each event, unless it is nil. It must not wait for the store or change
	// it, for example by changing topics or by calling Reopen or Close.
	Events func(Event)
}

// Durability selects the failures that an acknowledged append survives.
type Durability = log.Durability

// The durability modes. A greater value is a stronger guarantee.
const (
	DurabilityDefault = log.DurabilityDefault // the topic's mode, or else the store's, or else DurabilityFsync
	DurabilityOS      = log.DurabilityOS      // the append survives a crash of the process
	DurabilityFsync   = log.DurabilityFsync   // the append also survives a power loss
)

// ErrInvalidOptions: an option is invalid. The text says which, and what is valid.
var ErrInvalidOptions = log.ErrInvalidOptions

func (o Options) withDefaults() Options {
	if o.OpenSegmentsMax == 0 {
		// Active segments have half; the rest is for the program itself.
		o.OpenSegmentsMax = min(openSegmentsDefault, max(vfs.DescriptorsMax()/4, openSegmentsMin))
	}
	return o
}

func (o Options) validate() error {
	bad := func(format string, args ...any) error {
		return fmt.Errorf("%w: "+format, append([]any{ErrInvalidOptions}, args...)...)
	}
	switch {
	case o.Durability > DurabilityFsync:
		return bad("Durability is %d, want DurabilityFsync or DurabilityOS", o.Durability)
	case o.SegmentBytes != 0 && (o.SegmentBytes < catalog.SegmentBytesMin || o.SegmentBytes > log.SegmentBytesLimit):
		return bad("SegmentBytes is %d, want 0 (1 GiB) or %d to %d", o.SegmentBytes, catalog.SegmentBytesMin, log.SegmentBytesLimit)
	case o.MemoryBytes != 0 && o.MemoryBytes < memoryBytesMin:
		return bad("MemoryBytes is %d, want 0 (64 MiB) or at least %d", o.MemoryBytes, memoryBytesMin)
	case o.JournalBytes != 0 && o.JournalBytes < wal.JournalBytesMin:
		return bad("JournalBytes is %d, want 0 (64 MiB) or at least %d: each half must hold four of the largest batches that go through it", o.JournalBytes, wal.JournalBytesMin)
	case o.TailBytes != 0 && o.TailBytes < tailBytesMin:
		return bad("TailBytes is %d, want 0 (64 MiB) or at least %d", o.TailBytes, tailBytesMin)
	case o.Direct && (o.MemoryBytes != 0 || o.JournalBytes != 0 || o.TailBytes != 0):
		return bad("Direct is set, and so is MemoryBytes, JournalBytes or TailBytes, which it leaves unused")
	case o.ParallelJournal != nil && *o.ParallelJournal && (o.Direct || o.Manual):
		return bad("ParallelJournal is on, but a store with Direct has no journal, and one with Manual does nothing in parallel")
	case o.MappedBytes != 0 && o.MappedBytes < segment.WindowStride:
		return bad("MappedBytes is %d, want 0 (default) or at least %d; Pread maps nothing", o.MappedBytes, segment.WindowStride)
	case o.Pread && o.MappedBytes != 0:
		return bad("Pread is set, and so is MappedBytes, which it leaves unused")
	case o.RecoveryParallelism < 0:
		return bad("RecoveryParallelism is %d, want 0 (default) or more", o.RecoveryParallelism)
	case o.OpenSegmentsMax < 0:
		return bad("OpenSegmentsMax is %d, want 0 (%d) or more", o.OpenSegmentsMax, openSegmentsDefault)
	case o.BacklogBytesMax < 0:
		return bad("BacklogBytesMax is %d, want 0 (no limit) or more", o.BacklogBytesMax)
	case o.CheckpointInterval < 0 || o.CheckpointBytes < 0:
		return bad("CheckpointInterval is %v, CheckpointBytes %d, want 0 (default) or more", o.CheckpointInterval, o.CheckpointBytes)
	case o.OffsetsRetention < 0:
		return bad("OffsetsRetention is %v, want 0 (no limit) or more", o.OffsetsRetention)
	case o.RetentionInterval < 0 || o.ProducerExpiration < 0:
		return bad("RetentionInterval is %v, ProducerExpiration %v, want 0 (default) or more", o.RetentionInterval, o.ProducerExpiration)
	case o.Transactions.TimeoutMax < 0 || o.Transactions.Expiration < 0 || o.Transactions.AbortInterval < 0 || o.Transactions.ExpiryBatch < 0 || o.Transactions.StateRecords < 0:
		return bad("Transactions has TimeoutMax %v, Expiration %v, AbortInterval %v, ExpiryBatch %d, StateRecords %d, want 0 (default) or more",
			o.Transactions.TimeoutMax, o.Transactions.Expiration, o.Transactions.AbortInterval, o.Transactions.ExpiryBatch, o.Transactions.StateRecords)
	case o.ErasureTime != 0 && o.ErasureTime < catalog.DefaultErasureTime:
		return bad("ErasureTime is %v, want 0 (default) or at least %v", o.ErasureTime, catalog.DefaultErasureTime)
	case o.OnceWindow < 0 || o.OnceWindow > onceWindowMax:
		return bad("OnceWindow is %v, want 0 (%v) or up to %v", o.OnceWindow, defaultOnceWindow, onceWindowMax)
	case o.OnceIDsMax < 0:
		return bad("OnceIDsMax is %d, want 0 (%d) or more", o.OnceIDsMax, defaultOnceIDsMax)
	case o.ProducersMax < 0:
		return bad("ProducersMax is %d, want 0 (no limit) or more", o.ProducersMax)
	}
	return cmp.Or(o.Compaction.validate(), o.Tier.validate(), invalidOption(units.Check(o)))
}

// invalidOption returns an error of package units as an ErrInvalidOptions, and nil for nil.
func invalidOption(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", ErrInvalidOptions, err)
}

// catalog returns the options of the catalog.
func (o Options) catalog(dir string, files *segment.Files, ages *clock.Clock) catalog.Options {
	return catalog.Options{
		Dir:      dir,
		Log:      log.Options{BacklogBytesMax: o.BacklogBytesMax, FS: o.FS, Now: o.Now, Logger: o.Logger},
		Files:    files,
		Clock:    ages,
		ReadOnly: o.ReadOnly, Durability: o.Durability, SegmentBytes: o.SegmentBytes,
		ProducerExpiration: o.ProducerExpiration, ProducersMax: o.ProducersMax,
		Direct: o.Direct, AcceptForeign: o.AcceptForeign, MetadataDir: o.MetadataDir, MemoryBytes: o.MemoryBytes, JournalBytes: o.JournalBytes, TailBytes: o.TailBytes,
		ParallelJournal: o.ParallelJournal, Parallelism: o.RecoveryParallelism, CheckpointInterval: o.CheckpointInterval, CheckpointBytes: o.CheckpointBytes,
		RetentionInterval: o.RetentionInterval, ErasureTime: o.ErasureTime, Events: o.Events, Manual: o.Manual, HoldRetention: o.Kafka != nil,
		Compaction: cleaner.Options(o.Compaction), CompactionOf: topicconfig.CacheCompaction(),
	}
}

// Minimum sizes that work: a few of the largest batches for the write buffer, and a few slots.
const (
	memoryBytesMin = 2 << 20
	tailBytesMin   = 256 << 10
)

// openSegmentsDefault is the maximum default of Options.OpenSegmentsMax.
const openSegmentsDefault = 1024

// openSegmentsMin is the minimum default, however few files the process may open.
const openSegmentsMin = 8

// activeSegmentsMax returns how many files of active segments stay open: half of those that the
// process may open.
func activeSegmentsMax() int { return max(vfs.DescriptorsMax()/2, openSegmentsMin) }

// mappedBytesDefault is 4 GiB, or 256 MiB with addresses of 32 bits.
const mappedBytesDefault int64 = 256 << 20 << (4 * (bits.UintSize / 64))

// windows returns the limits of mapped segments.
func (o Options) windows() segment.WindowLimits {
	if o.Pread {
		return segment.WindowLimits{}
	}
	count := min(cmp.Or(o.MappedBytes, mappedBytesDefault)/segment.WindowStride, windowsMax)
	limits := segment.WindowLimits{Count: int(count), Stride: segment.WindowStride, ReadMin: segment.WindowReadMin}
	if !o.Manual {
		limits.AheadReads = 16 // Each has a thread while it waits for the disk.
	}
	return limits
}

// windowsMax is a quarter of the mappings that Linux allows a process by default.
const windowsMax = 16 << 10
