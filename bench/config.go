package bench

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/measure/changelog"
	"github.com/oncelog/oncelog/internal/measure/timeline"
)

// Workload is a kind of work that Run measures.
type Workload string

// The workloads.
const (
	Append   Workload = "append"   // append batches
	Read     Workload = "read"     // read sequentially, checksums verified
	Dedup    Workload = "dedup"    // many idempotent producers, and duplicates
	Txn      Workload = "txn"      // transactions
	Offsets  Workload = "offsets"  // commit offsets of consumer groups, without transactions
	Aborted  Workload = "aborted"  // read at read_committed after aborted transactions
	Recovery Workload = "recovery" // open after kill -9 and after power loss
	Limits   Workload = "limits"   // measure the machine without the engine, and with it

	Pipeline   Workload = "pipeline"   // read records, and write them on in transactions with their offsets
	Compaction Workload = "compaction" // compact a changelog with transactions and tombstones
)

// workloads lists all workloads.
var workloads = []Workload{Append, Read, Dedup, Txn, Offsets, Aborted, Recovery, Limits, Compaction, Pipeline}

// ProducerKind is the kind of producer that appends.
type ProducerKind string

// Kinds of producers.
const (
	Plain      ProducerKind = "plain"      // no producer id
	Idempotent ProducerKind = "idempotent" // one producer per writer and partition, with sequences
)

// Call is the call of the store that appends.
type Call string

// The calls. References get each batch by itself.
const (
	CallOne   Call = ""      // Store.Append
	CallAll   Call = "all"   // Store.AppendAll with 16 batches
	CallDraft Call = "draft" // Partition.AppendDraft; the time includes encoding the records
)

// FileState is the state of the files at the start of a round.
type FileState string

// States of files.
const (
	Written FileState = "written" // store and raw files were written before
	Fresh   FileState = "fresh"   // each round has a new store and new raw files
)

// CacheState is the state of the page cache before a round of reads.
type CacheState string

// States of the page cache.
const (
	Warm CacheState = "warm" // the data is in the page cache
	Cold CacheState = "cold" // the data is dropped from the page cache before each round
)

// Config describes one workload. The zero value of a field means its default, which
// Normalize fills in. Fields that name a workload apply only to that one.
type Config struct {
	Workload Workload `json:"workload"`

	RecordBytes     int          `json:"record_bytes"`      // value of a record; 0: 1 KiB
	RecordsPerBatch int          `json:"records_per_batch"` // 0: 1
	Writers         int          `json:"writers"`           // goroutines that append or read; 0: 1
	Partitions      int          `json:"partitions"`        // 0: 1
	Level           string       `json:"level"`             // os or fsync; "": fsync, for read, aborted and dedup os
	Producer        ProducerKind `json:"producer"`          // "": idempotent
	Files           FileState    `json:"files"`             // "": written
	Cache           CacheState   `json:"cache"`             // "": warm
	SegmentBytes    int64        `json:"segment_bytes"`     // 0: 64 MiB
	Direct          bool         `json:"direct"`            // the store has no mapped write buffer and no journal

	// ParallelJournal is oncelog.Options.ParallelJournal.
	ParallelJournal *bool `json:"parallel_journal,omitempty"`

	// Call is for append.
	Call Call `json:"call,omitempty"`
	// Rate is the number of appends per second, over all writers; 0: closed loop.
	Rate float64 `json:"rate"`
	// Timed measures the latency of each append even in a closed loop at level os, where
	// the clock costs a large part of an append.
	Timed bool `json:"timed"`
	// Burst is the number of bytes after which the clock stops while the appends are
	// flushed; 0: no such pauses. For closed loops only.
	Burst int64 `json:"burst"`
	// FlushEvery is the interval at which the store is flushed during the appends; 0:
	// never.
	FlushEvery time.Duration `json:"flush_every_ns"`

	Producers    int  `json:"producers,omitempty"`    // dedup: producers that take turns; 0: 1000
	Transactions int  `json:"transactions,omitempty"` // aborted: transactions before the data that is read; 0: 10 000
	Long         bool `json:"long,omitempty"`         // aborted: another transaction spans all others

	WithOffsets bool    `json:"with_offsets,omitempty"` // txn: each transaction commits the offset of a group
	AbortShare  float64 `json:"abort_share,omitempty"`  // txn: share of transactions that are aborted, 0 to 1
	Groups      int     `json:"groups,omitempty"`       // offsets: groups, which commit for all partitions; 0: 1

	// A pipeline has records of 100 bytes, and RecordsPerBatch in each transaction, which is 500 unless it is set.
	// It also measures Store.RunPipeline, which chooses the size of its transactions. There, RecordsPerBatch applies to
	// the input, and Writers is the number of workers, up to 1,000.

	// Compaction has records of 100 bytes, 100 in a batch, and 3 rounds, unless they are set.
	Records int `json:"records,omitempty"` // compaction: of the changelog; 0: 10 million
	Keys    int `json:"keys,omitempty"`    // compaction: 0: a hundredth of the records, and then half
	// Codec is the compression of compaction and of append, by Kafka's name. For compaction, "" means none
	// and then lz4. For append, it means none. Compressed appends have JSON events as values, and their
	// bytes are counted before compression.
	Codec string `json:"codec,omitempty"`

	Rounds int           `json:"rounds"`      // 0: 5
	Warmup time.Duration `json:"warmup_ns"`   // of each side; 0: 200 ms
	Length time.Duration `json:"length_ns"`   // of a round; 0: 1 s
	Bytes  int64         `json:"round_bytes"` // a round ends after this many bytes, if Length is not over before; read, aborted and recovery write them first; 0: 256 MiB

	Limits bool `json:"limits"` // measure the references of the workload too, in turn with the engine

	// Written is for recovery: how many of the partitions get appends; 0: all.
	Written int `json:"written,omitempty"`
	// BacklogBytes is oncelog.Options.BacklogBytesMax.
	BacklogBytes int64 `json:"backlogBytes,omitempty"`
	// Crash is for recovery. It calls Fill on the directory in another process, which is
	// then killed as by kill -9. nil: the files of an open store are copied instead.
	Crash func(ctx context.Context, dir string, c Config) error `json:"-"`
	// AfterPowerLoss is the machine's file system as seen after a reboot; nil: FS.
	AfterPowerLoss oncelog.FS `json:"-"`

	FS       oncelog.FS   `json:"-"` // of the store; nil: the machine's. References always use the machine's
	Progress func(string) `json:"-"` // called before each round; may be nil. It must not block
	// EachSecond is called after each second of a Result's Timeline; may be nil. It must not block.
	EachSecond func(Second) `json:"-"`

	pace  pace
	meter *timeline.Meter // set during the rounds of the side that has a timeline
	isRun bool            // Run measures operations, so a long run has a timeline
	// isKeyed makes each transaction write one batch, to the partition that its key selects.
	isKeyed bool
	// omitsBuilding stops the clock while batches are built. It is only for one writer that is compared with its
	// references: a cost that all of them pay would bring their ratios closer to 1.
	omitsBuilding bool
	prepare       func(bytes int64) error // prepares the machine for a round; nil: nothing is prepared
}

// ErrInvalidConfig: the configuration is not valid. The text says what to change.
var ErrInvalidConfig = errors.New("bench: invalid configuration")

// Limits of a configuration.
const (
	recordBytesMax  = 768 << 10 // fits in a batch of 1 MiB with its header
	batchBytesMax   = 1 << 20
	writersMax      = 4096
	partitionsMax   = 100_000
	producersMax    = 10_000_000
	transactionsMax = 10_000_000
	groupsMax       = 1_000_000
	recordsMax      = 1_000_000_000
	roundsMax       = 1000
)

// Normalize returns c with its defaults filled in, or ErrInvalidConfig.
func (c Config) Normalize() (Config, error) {
	c = c.withDefaults()
	return c, c.validate()
}

func (c Config) withDefaults() Config {
	if c.Workload == Compaction {
		measured := changelog.Measured(c.Keys, batch.CodecNone)
		setDefault(&c.RecordBytes, measured.ValueBytes)
		setDefault(&c.RecordsPerBatch, measured.RecordsPerBatch)
		setDefault(&c.Records, 10_000_000)
		setDefault(&c.Rounds, 3)
	}
	if c.Workload == Pipeline {
		setDefault(&c.RecordBytes, 100)
		setDefault(&c.RecordsPerBatch, min(max(recordBytesMax/c.RecordBytes, 1), 500))
	}
	setDefault(&c.RecordBytes, 1<<10)
	setDefault(&c.RecordsPerBatch, 1)
	setDefault(&c.Writers, 1)
	setDefault(&c.Partitions, 1)
	switch c.Workload {
	case Read, Aborted, Dedup, Limits:
		setDefault(&c.Level, "os")
	default:
		setDefault(&c.Level, "fsync")
	}
	setDefault(&c.Producer, Idempotent)
	setDefault(&c.Files, Written)
	setDefault(&c.Cache, Warm)
	setDefault(&c.SegmentBytes, 64<<20)
	if c.Workload == Dedup {
		setDefault(&c.Producers, 1000)
	}
	if c.Workload == Aborted {
		setDefault(&c.Transactions, 10_000)
	}
	if c.Workload == Offsets {
		setDefault(&c.Groups, 1)
	}
	setDefault(&c.Rounds, 5)
	setDefault(&c.Warmup, 200*time.Millisecond)
	setDefault(&c.Length, time.Second)
	setDefault(&c.Bytes, 256<<20)
	if c.Workload == Append && c.Codec == "none" {
		c.Codec = ""
	}
	c.Timed = c.Timed || c.alwaysTimed()
	return c
}

// alwaysTimed reports whether the latency of each operation is measured even without Timed.
func (c *Config) alwaysTimed() bool {
	flushes := c.Level == "fsync" && c.Workload != Compaction
	return flushes || c.Rate > 0 || c.Workload == Txn || c.Workload == Offsets || c.Workload == Pipeline
}

// compresses reports whether the workload appends compressed batches.
func (c *Config) compresses() bool { return c.Workload == Append && c.Codec != "" }

func setDefault[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}

func (c *Config) validate() error {
	known := false
	for _, w := range workloads {
		known = known || w == c.Workload
	}
	if !known {
		return fmt.Errorf("%w: workload %q is unknown, want one of %v", ErrInvalidConfig, c.Workload, workloads)
	}
	for _, f := range []struct {
		name       string
		value      int64
		least, top int64
	}{
		{"record size", int64(c.RecordBytes), 1, recordBytesMax},
		{"records a batch", int64(c.RecordsPerBatch), 1, batchBytesMax},
		{"batch size", int64(c.RecordBytes) * int64(c.RecordsPerBatch), 1, recordBytesMax},
		{"writers", int64(c.Writers), 1, writersMax},
		{"partitions", int64(c.Partitions), 1, partitionsMax},
		{"written partitions", int64(c.Written), 0, int64(c.Partitions)},
		{"bytes of backlog", c.BacklogBytes, 0, 1 << 50},
		{"segment size", c.SegmentBytes, 1 << 20, 1 << 30},
		{"burst", c.Burst, 0, 64 << 20},
		{"producers", int64(c.Producers), 0, producersMax},
		{"transactions", int64(c.Transactions), 0, transactionsMax},
		{"groups", int64(c.Groups), 0, groupsMax},
		{"records", int64(c.Records), 0, recordsMax},
		{"keys", int64(c.Keys), 0, int64(c.Records)},
		{"rounds", int64(c.Rounds), 1, roundsMax},
		{"warm-up", int64(c.Warmup), 0, int64(time.Hour)},
		{"length of a round", int64(c.Length), 1, int64(24 * time.Hour)},
		{"bytes a round", c.Bytes, 1, 1 << 60},
		{"interval of flushes", int64(c.FlushEvery), 0, int64(time.Hour)},
	} {
		if f.value < f.least || f.value > f.top {
			return fmt.Errorf("%w: %s is %d, want %d to %d", ErrInvalidConfig, f.name, f.value, f.least, f.top)
		}
	}
	return c.validateKinds()
}

func (c *Config) validateKinds() error {
	_, knownCodec := codecs[c.Codec]
	switch {
	case c.Codec != "" && !knownCodec:
		return fmt.Errorf("%w: codec %q is unknown, want none, gzip, snappy, lz4 or zstd", ErrInvalidConfig, c.Codec)
	case c.Workload == Compaction && c.FS != nil:
		return fmt.Errorf("%w: compaction is measured on the file system of the machine only", ErrInvalidConfig)
	case c.Level != "os" && c.Level != "fsync":
		return fmt.Errorf("%w: durability %q is unknown, want os or fsync", ErrInvalidConfig, c.Level)
	case c.Producer != Plain && c.Producer != Idempotent:
		return fmt.Errorf("%w: producer %q is unknown, want %s or %s", ErrInvalidConfig, c.Producer, Plain, Idempotent)
	case c.Call != CallOne && c.Call != CallAll && c.Call != CallDraft:
		return fmt.Errorf("%w: call %q is unknown, want %s or %s, or none", ErrInvalidConfig, c.Call, CallAll, CallDraft)
	case c.Call != CallOne && c.Workload != Append, c.Call == CallAll && c.Rate > 0:
		return fmt.Errorf("%w: a call is for append, and %s without a rate", ErrInvalidConfig, CallAll)
	case c.Files != Written && c.Files != Fresh:
		return fmt.Errorf("%w: file state %q is unknown, want %s or %s", ErrInvalidConfig, c.Files, Written, Fresh)
	case c.Files == Fresh && c.Workload == Pipeline:
		return fmt.Errorf("%w: a pipeline keeps its store, which has its input", ErrInvalidConfig)
	case c.ParallelJournal != nil && (c.Direct || c.Workload == Compaction):
		return fmt.Errorf("%w: the parallel journal cannot be set for compaction, or with direct writes, which use no journal", ErrInvalidConfig)
	case c.Cache != Warm && c.Cache != Cold:
		return fmt.Errorf("%w: cache state %q is unknown, want %s or %s", ErrInvalidConfig, c.Cache, Warm, Cold)
	case c.Cache == Cold && c.Workload != Read:
		return fmt.Errorf("%w: only read has a cold cache", ErrInvalidConfig)
	case !(c.AbortShare >= 0 && c.AbortShare <= 1):
		return fmt.Errorf("%w: share of aborts is %g, want 0 to 1", ErrInvalidConfig, c.AbortShare)
	case c.Rate < 0 || c.Rate > 1e8:
		return fmt.Errorf("%w: rate is %g appends/s, want 0 (closed loop) to 1e8", ErrInvalidConfig, c.Rate)
	case c.Rate > 0 && (c.Workload != Append || c.Burst > 0):
		return fmt.Errorf("%w: a rate is for append, without bursts", ErrInvalidConfig)
	}
	return nil
}

func (c *Config) durability() oncelog.Durability {
	if c.Level == "os" {
		return oncelog.DurabilityOS
	}
	return oncelog.DurabilityFsync
}

// batchBytes returns the approximate size of a batch.
func (c *Config) batchBytes() int64 {
	return batch.HeaderSize + int64(c.RecordsPerBatch)*(int64(c.RecordBytes)+8)
}

func (c *Config) reportProgress(format string, args ...any) {
	if c.Progress != nil {
		c.Progress(fmt.Sprintf(format, args...))
	}
}

// name returns the name of a result in the form of Go's benchmarks. It has all settings
// that can influence the figure.
func (c *Config) name() string {
	n := fmt.Sprintf("%s/durability=%s/size=%s/batch=%d/writers=%d/partitions=%d/producer=%s/files=%s",
		c.Workload, c.Level, SizeText(int64(c.RecordBytes)), c.RecordsPerBatch, c.Writers, c.Partitions, c.Producer, c.Files)
	if c.Workload == Offsets {
		n = fmt.Sprintf("%s/durability=%s/groups=%d/writers=%d/partitions=%d/files=%s", c.Workload, c.Level, c.Groups, c.Writers, c.Partitions, c.Files)
	}
	if c.Workload == Compaction {
		n = fmt.Sprintf("%s/records=%d/keys=%d/codec=%s/size=%s/batch=%d", c.Workload, c.Records, c.Keys, c.Codec, SizeText(int64(c.RecordBytes)), c.RecordsPerBatch)
	}
	if c.Call != CallOne {
		n += "/call=" + string(c.Call)
	}
	if c.compresses() {
		n += "/compression=" + c.Codec
	}
	if c.Direct {
		n += "/direct"
	}
	if c.ParallelJournal != nil {
		n += "/parallel-journal=" + onOrOff(*c.ParallelJournal)
	}
	if c.Written > 0 {
		n += fmt.Sprintf("/written=%d", c.Written)
	}
	if c.BacklogBytes > 0 {
		n += "/backlog=" + SizeText(c.BacklogBytes)
	}
	if c.Workload == Read {
		n += "/cache=" + string(c.Cache)
	}
	if c.Rate > 0 {
		n += fmt.Sprintf("/rate=%g", c.Rate)
	}
	if c.Timed {
		n += "/timed"
	}
	if c.Burst > 0 {
		n += "/burst=" + SizeText(c.Burst)
	}
	if c.FlushEvery > 0 {
		n += "/flush=" + c.FlushEvery.String()
	}
	if c.Workload == Dedup {
		n += fmt.Sprintf("/producers=%d", c.Producers)
	}
	if c.isKeyed {
		n += keyedPart
	}
	if c.WithOffsets {
		n += "/offsets"
	}
	if c.AbortShare > 0 {
		n += fmt.Sprintf("/abort=%g", c.AbortShare)
	}
	if c.Workload == Aborted {
		n += fmt.Sprintf("/transactions=%d/long=%t", c.Transactions, c.Long)
	}
	return n
}

func onOrOff(on bool) string {
	if on {
		return "on"
	}
	return "off"
}

// SizeText formats a number of bytes: in KiB, MiB or GiB if it is a multiple of that
// unit, otherwise in bytes.
func SizeText(size int64) string {
	for _, u := range []struct {
		shift int
		name  string
	}{{30, "GiB"}, {20, "MiB"}, {10, "KiB"}} {
		if size >= 1<<u.shift && size%(1<<u.shift) == 0 {
			return fmt.Sprintf("%d%s", size>>u.shift, u.name)
		}
	}
	return fmt.Sprintf("%dB", size)
}
