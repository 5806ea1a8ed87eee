package catalog

import (
	"cmp"
	"context"
	"log/slog"
	"runtime"
	"time"

	"github.com/oncelog/oncelog/internal/basics/clock"
	"github.com/oncelog/oncelog/internal/partition/cleaner"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// Options configures Open.
type Options struct {
	Dir string
	// Log has the FS, Now and Logger for every log. The catalog sets the other fields.
	Log      log.Options
	Files    *segment.Files // limits the open segments of all logs; may be nil
	Clock    *clock.Clock   // measures ages; nil: a clock that uses Log.Now
	ReadOnly bool

	Durability         log.Durability // of topics without a level of their own; 0: DurabilityFsync
	SegmentBytes       int64          // of topics without a size of their own; 0: log's default
	ProducerExpiration time.Duration
	ProducersMax       int // for each partition; 0: no limit

	// Direct makes appends go directly to the segments, without journal and mapped file.
	Direct bool
	// AcceptForeign sets journal, rescue file and mapped file aside, all of them, if another
	// program wrote into a log after a crash, at a place where these files have other data.
	AcceptForeign   bool
	MetadataDir     string // has the metadata log of the cluster; "": Dir, if it has one
	MemoryBytes     int64  // memory of the write buffers at DurabilityFsync; 0: 64 MiB
	ParallelJournal *bool  // see wal.Options.Parallel
	JournalBytes    int64  // of the commit journal; 0: 64 MiB
	TailBytes       int64  // of the mapped file; 0: 64 MiB

	Parallelism        int           // logs that are opened, recovered or closed at once; 0: see defaultParallelism
	CheckpointInterval time.Duration // 0: 30 s
	CheckpointBytes    int64         // of a partition, appended since its last checkpoint: another one is due then, even before the interval ends; 0: 64 MiB
	RetentionInterval  time.Duration // 0: 5 min
	ErasureTime        time.Duration // from a removal until no file has the record; 0: 15 s
	ExpiryInterval     time.Duration // of producers; 0: 10 min, and at most a tenth of their expiration
	// Manual starts no goroutines: Work and Clean do what is due. It is for simulations.
	Manual       bool
	machineClock bool
	// HoldRetention postpones retention and compaction until the first Reconfigure, which may change it.
	HoldRetention bool
	Node          Node
	Compaction    cleaner.Options
	// CompactionOf returns the cleanup policy and the fields of the cleaner that are in effect for a
	// topic, and whether they are known. t has no Partitions. nil: those of its stored configuration.
	CompactionOf func(t *TopicInfo, defaults TopicConfig) (TopicConfig, bool)
	// FirstUnread returns the offset from which on a partition must keep its tombstones. nil: there is none.
	FirstUnread func(context.Context, topic.Partition) int64
	// BeforeStarts is that of loghost.Options.
	BeforeStarts func(context.Context, map[topic.Partition]int64) (after func())
	sizes        *sizes
	Events       func(Event) // may be nil; must not call methods that change the catalog, since changeMu may be held
}

// Defaults of Options.
const (
	DefaultCheckpointInterval = 30 * time.Second
	DefaultCheckpointBytes    = 64 << 20
	DefaultRetentionInterval  = 5 * time.Minute
	DefaultErasureTime        = 15 * time.Second
	DefaultExpiryInterval     = 10 * time.Minute
	DefaultMemoryBytes        = 64 << 20 // of write buffer, journal and mapped file each
)

// expiryRounds is how often idle producers are checked, at least, during the time in which
// they expire.
const expiryRounds = 10

func (o Options) withDefaults() Options {
	o.sizes = new(sizes)
	if o.Log.FS == nil {
		o.Log.FS = vfs.Machine()
	}
	if o.Clock == nil {
		o.Clock = clock.New(o.Log.Now)
	}
	if o.Log.Now == nil {
		o.Log.Now, o.machineClock = time.Now, !o.Manual
	}
	if o.Node.Clock != nil {
		o.Log.Now = o.Node.Clock.Time
	}
	if o.Log.Logger == nil {
		o.Log.Logger = slog.New(slog.DiscardHandler)
	}
	for _, n := range []*int64{&o.MemoryBytes, &o.JournalBytes, &o.TailBytes} {
		if *n == 0 {
			*n = DefaultMemoryBytes
		}
	}
	if o.Manual {
		o.Parallelism, o.Compaction.Parallelism, o.Compaction.BytesPerSecond = 1, 1, -1
	}
	if o.Parallelism == 0 {
		o.Parallelism = defaultParallelism(runtime.GOMAXPROCS(0), memoryLimit)
	}
	if o.CheckpointInterval == 0 {
		o.CheckpointInterval = DefaultCheckpointInterval
	}
	if o.CheckpointBytes == 0 {
		o.CheckpointBytes = DefaultCheckpointBytes
	}
	if o.RetentionInterval == 0 {
		o.RetentionInterval = DefaultRetentionInterval
	}
	if o.ExpiryInterval == 0 {
		o.ExpiryInterval = DefaultExpiryInterval
		if o.ProducerExpiration > 0 { // a short expiration should be kept
			o.ExpiryInterval = min(o.ExpiryInterval, max(o.ProducerExpiration/expiryRounds, time.Millisecond))
		}
	}
	return o
}

// durability returns the durability of topics whose configuration has none.
func (o *Options) durability() log.Durability {
	if o.Durability == log.DurabilityDefault {
		return log.DurabilityFsync
	}
	return o.Durability
}

// metadataDir returns the directory that may have the cluster's metadata log.
func (o *Options) metadataDir() string { return cmp.Or(o.MetadataDir, o.Dir) }
