package measure

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/bench"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
)

// benchWorkload is a subcommand that measures one workload.
type benchWorkload struct {
	workload          bench.Workload
	short, long, more string // more: another example
	flags             func(cmd *cobra.Command, c *bench.Config)
}

var benchWorkloads = []benchWorkload{
	{
		workload: bench.Append,
		short:    "Append batches",
		long: `Append batches, by default at level fsync, with one idempotent producer for each
writer.

Without --rate (closed loop), each writer appends again as soon as it is
answered: this measures throughput. With --rate (open loop), appends are due at
fixed times, and latency counts from the time an append was due, so that a stall
counts for all appends it delayed.

With --limits, the reference for the case is measured in turn with the engine: a
bare write and flush (fsync, 1 writer), a bare group commit (fsync, more
writers), copy and checksum into warm memory (os, --burst), a bare ring with
background writes (os).`,
		more: `  # latency at 10 000 appends/s at level os, with a flush every 20 ms
  oncelog bench append --level os --rate 10000 --flush-every 20ms --limits`,
		flags: func(cmd *cobra.Command, c *bench.Config) {
			f := cmd.Flags()
			batchFlags(cmd, c)
			writerFlags(cmd, c)
			f.StringVar((*string)(&c.Call), "call", "", "all (16 batches a call) or draft (built in place) (default one batch a call)")
			f.StringVar((*string)(&c.Producer), "producer", "", "plain or idempotent (default idempotent)")
			f.StringVar((*string)(&c.Files), "files", "", "written (one store for all rounds) or fresh (a new one for each) (default written)")
			f.Float64Var(&c.Rate, "rate", 0, "appends due in a second, over all writers; 0: closed loop")
			f.BoolVar(&c.Timed, "timed", false, "take the time of each append also where that costs much of it (closed loop, os durability)")
			f.Var(ui.SizeFlag{Size: &c.Burst}, "burst", "bytes to append until the clock stands still for a flush; 0: sustained")
			f.DurationVar(&c.FlushEvery, "flush-every", 0, "flush the store in this interval during the appends; 0: no")
		},
	},
	{
		workload: bench.Read,
		short:    "Read sequentially, checksums verified",
		long: `Write --bytes, and read them repeatedly in fetches of 1 MiB, from the first
offset to the last, with checksums verified. With --limits, in turn with bare
reads of 1 MiB and the same checksums.`,
		more: `  oncelog bench read --size 16KiB --cache cold --limits`,
		flags: func(cmd *cobra.Command, c *bench.Config) {
			f := cmd.Flags()
			batchFlags(cmd, c)
			f.IntVar(&c.Writers, "readers", 0, "goroutines that read (default 1)")
			f.IntVar(&c.Partitions, "partitions", 0, "partitions they read (default 1)")
			f.StringVar((*string)(&c.Cache), "cache", "", "warm (in the page cache) or cold (dropped from it before each round) (default warm)")
		},
	},
	{
		workload: bench.Dedup,
		short:    "Append from many idempotent producers, and duplicates",
		long: `Append from many idempotent producers in turn, from one, and batches that are
duplicates of stored ones, in turn; by default at level os.`,
		more: `  oncelog bench dedup --producers 100000 --size 100`,
		flags: func(cmd *cobra.Command, c *bench.Config) {
			f := cmd.Flags()
			batchFlags(cmd, c)
			writerFlags(cmd, c)
			f.IntVar(&c.Producers, "producers", 0, "producers that take turns (default 1000)")
		},
	},
	{
		workload: bench.Txn,
		short:    "Commit transactions",
		long: `Commit transactions: --batch records in each of --partitions partitions, by
--writers producers, each with its own transactional id, one transaction after
the other. Latency is from begin to visible: a commit returns when readers see
it, durable at its level. An aborted transaction is flushed first, because an
abort drops records that are not in the logs yet.

The command also prints records per second and device flushes per transaction.
With --limits, in turn, the bytes of its batches in one bare write and flush
(fsync, 1 writer), a bare group commit (fsync, more writers), or one bare write
(os).`,
		more: `  # 10 records in each of 10 partitions, and how far a group has read
  oncelog bench txn --batch 10 --partitions 10 --offsets --limits

  # many producers share flushes
  oncelog bench txn --writers 64`,
		flags: func(cmd *cobra.Command, c *bench.Config) {
			f := cmd.Flags()
			f.Var(ui.IntSizeFlag{Size: &c.RecordBytes}, "size", "size of a record's value (default 1KiB)")
			f.IntVar(&c.RecordsPerBatch, "batch", 0, "records in each partition (default 1)")
			f.Var(ui.SizeFlag{Size: &c.SegmentBytes}, "segment", "size of a segment (default 64MiB)")
			f.IntVar(&c.Partitions, "partitions", 0, "partitions of each transaction (default 1)")
			f.IntVar(&c.Writers, "writers", 0, "producers (default 1)")
			f.StringVar(&c.Level, "level", "", "os or fsync (default fsync)")
			f.StringVar((*string)(&c.Files), "files", "", "written (one store for all rounds) or fresh (a new one for each) (default written)")
			f.BoolVar(&c.WithOffsets, "offsets", false, "commit the offset of a group with each")
			f.Float64Var(&c.AbortShare, "abort", 0, "share of transactions that are aborted, 0 to 1")
		},
	},
	{
		workload: bench.Offsets,
		short:    "Commit offsets of consumer groups, without transactions",
		long: `Commit offsets: --groups consumer groups, each for all --partitions partitions
at once, by --writers goroutines in turn. A commit returns when it is durable at
its level. With --limits, in turn, the same bytes in one bare write and flush
(fsync, 1 writer), a bare group commit (fsync, more writers), or one bare write
(os).`,
		more: `  oncelog bench offsets --groups 100 --partitions 10 --writers 16 --limits`,
		flags: func(cmd *cobra.Command, c *bench.Config) {
			f := cmd.Flags()
			f.IntVar(&c.Groups, "groups", 0, "groups that commit (default 1)")
			f.IntVar(&c.Partitions, "partitions", 0, "partitions of each commit (default 1)")
			f.IntVar(&c.Writers, "writers", 0, "goroutines that commit (default 1)")
			f.Var(ui.SizeFlag{Size: &c.SegmentBytes}, "segment", "size of a segment (default 64MiB)")
			f.StringVar(&c.Level, "level", "", "os or fsync (default fsync)")
			f.StringVar((*string)(&c.Files), "files", "", "written (one store for all rounds) or fresh (a new one for each) (default written)")
		},
	},
	{
		workload: bench.Aborted,
		short:    "Read committed records after aborted transactions",
		long: `Read records at read_committed behind many aborted transactions, in turn with
the same records behind one: the cost of a fetch must not depend on their
number.`,
		more: `  oncelog bench aborted --transactions 100000 --long`,
		flags: func(cmd *cobra.Command, c *bench.Config) {
			f := cmd.Flags()
			batchFlags(cmd, c)
			f.IntVar(&c.Transactions, "transactions", 0, "aborted transactions before what is read (default 10000)")
			f.BoolVar(&c.Long, "long", false, "and one that spans them all")
		},
	},
	{
		workload: bench.Recovery,
		short:    "Open a store after kill -9 and after power loss",
		long: `Write --bytes in a process that is killed by kill -9, and open copies of what it
left: as they are, and as after power loss (without what was in the mapped tail,
with another boot id, dropped from the page cache). With --limits, in turn with
reading, checking, rewriting and flushing what a checkpoint bounds.`,
		more: `  oncelog bench recovery --bytes 1GiB --level os --limits
  oncelog bench recovery --bytes 900MiB --level os --backlog 64MiB
  oncelog bench recovery --bytes 1MiB --partitions 1000 --written 1`,
		flags: func(cmd *cobra.Command, c *bench.Config) {
			f := cmd.Flags()
			f.IntVar(&c.Written, "written", 0, "partitions that get the bytes (default all)")
			f.Var(ui.SizeFlag{Size: &c.BacklogBytes}, "backlog", "with os durability, appends wait for a checkpoint after this many bytes (default: never)")
			batchFlags(cmd, c)
			f.StringVar(&c.Level, "level", "", "os or fsync (default fsync)")
			f.IntVar(&c.Partitions, "partitions", 0, "partitions (default 1)")
		},
	},
	{
		workload: bench.Compaction,
		short:    "Compact a changelog",
		long: `Write a changelog with transactions, aborts and tombstones, and compact copies
of it: bytes of the log a second and for a second of processor time, and the
memory that this takes. Each copy must end with exactly its newest records.

Without compression, in turn: a bare copy of the log (read, write, flush); the
cleaner's amount of reads and writes alone; and appends at level fsync to
another topic, during a compaction and without one.`,
		more: `  # one small case
  oncelog bench compaction --records 1000000 --keys 10000 --codec zstd`,
		flags: func(cmd *cobra.Command, c *bench.Config) {
			f := cmd.Flags()
			f.IntVar(&c.Records, "records", 0, "records of the changelog (default 10000000)")
			f.IntVar(&c.Keys, "keys", 0, "its keys (default a hundredth of the records, and then half)")
			f.StringVar(&c.Codec, "codec", "", "none, gzip, snappy, lz4 or zstd (default none, and then lz4)")
			f.Var(ui.IntSizeFlag{Size: &c.RecordBytes}, "size", "size of a record's value (default 100)")
			f.IntVar(&c.RecordsPerBatch, "batch", 0, "records a batch (default 100)")
			f.Var(ui.SizeFlag{Size: &c.SegmentBytes}, "segment", "size of a segment (default 64MiB)")
			f.IntVar(&c.Rounds, "rounds", 0, "rounds of each side (default 3)")
		},
	},
	{
		workload: bench.Limits,
		short:    "Measure what the machine can do, and the engine beside it",
		long: `Measure what the machine can do, each group in turn with the engine:

  memory  copy and checksum into warm memory; a ring with background writes;
          a write an append; a mapped segment, cold and populated
  flush   a write and a flush on a written file, and on an unwritten one;
          mapped segments with msync and with fdatasync
  shared  a bare group commit
  read    reads of 1 MiB with checksums

Ratios are to the first of each group.`,
		more: `  oncelog bench limits --size 16KiB --dir /mnt/nvme`,
		flags: func(cmd *cobra.Command, c *bench.Config) {
			f := cmd.Flags()
			batchFlags(cmd, c)
			f.IntVar(&c.Writers, "writers", 0, "goroutines that share flushes (default 16)")
		},
	},
}

// batchFlags adds the flags for the batches that are appended.
func batchFlags(cmd *cobra.Command, c *bench.Config) {
	f := cmd.Flags()
	f.Var(ui.IntSizeFlag{Size: &c.RecordBytes}, "size", "size of a record's value (default 1KiB)")
	f.IntVar(&c.RecordsPerBatch, "batch", 0, "records a batch (default 1)")
	f.Var(ui.SizeFlag{Size: &c.SegmentBytes}, "segment", "size of a segment (default 64MiB)")
}

// writerFlags adds the flags for the writers.
func writerFlags(cmd *cobra.Command, c *bench.Config) {
	f := cmd.Flags()
	f.IntVar(&c.Writers, "writers", 0, "goroutines that append (default 1)")
	f.IntVar(&c.Partitions, "partitions", 0, "partitions they append to (default 1)")
	f.StringVar(&c.Level, "level", "", "os or fsync (default fsync; dedup: os)")
}

func newBenchWorkloadCommand(w benchWorkload) *cobra.Command {
	r := &benchRun{config: bench.Config{Workload: w.workload}}
	name := string(w.workload)
	cmd := &cobra.Command{
		Use:     name,
		Short:   w.short,
		Long:    w.long + "\n\n" + benchExitHelp,
		Example: fmt.Sprintf("  oncelog bench %s\n\n%s", name, w.more),
		Args:    ui.Usage(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := r.config.Normalize()
			if err != nil {
				return ui.UsageError(cmd, trimPackage(err))
			}
			return r.run(cmd, c.Estimate(), func(ctx context.Context, space *bench.Workspace) (*bench.Report, error) {
				progress := r.prepare(cmd)
				defer progress.Done()
				return bench.Run(ctx, space, r.config)
			})
		},
	}
	if w.workload == bench.Compaction { // its rounds end with the changelog
		r.commonFlags(cmd)
	} else {
		r.flags(cmd)
	}
	w.flags(cmd, &r.config)
	cmd.Flags().DurationVar(&r.config.Warmup, "warmup", 0, "of each side (default 200ms)")
	if w.workload != bench.Limits && w.workload != bench.Dedup && w.workload != bench.Aborted && w.workload != bench.Compaction {
		cmd.Flags().BoolVar(&r.config.Limits, "limits", false, "measure the bare references too, in alternating rounds, and print ratios")
	}
	return cmd
}

// trimPackage removes the package name from the text of an error.
func trimPackage(err error) error {
	return &shortError{err}
}

// shortError is an error without the package name in its text.
type shortError struct{ err error }

func (e *shortError) Error() string { return strings.TrimPrefix(e.err.Error(), "bench: ") }
func (e *shortError) Unwrap() error { return e.err }
