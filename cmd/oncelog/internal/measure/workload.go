package measure

import (
	"context"
	"fmt"
	"slices"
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

// seriesFlags take a series, in the workloads that have them.
var seriesFlags = []string{"durability", "compression", "size", "batch", "partitions", "writers", "readers",
	"producers", "groups", "transactions", "records", "keys", "rate"}

var benchWorkloads = []benchWorkload{
	{
		workload: bench.Append,
		short:    "Measure appends",
		long: `Measure appends of record batches. By default, the topic has fsync durability,
and each writer is an idempotent producer.

Without --rate, each writer appends again as soon as its last append returns
(closed loop), which measures throughput. With --rate, appends are due at fixed
times (open loop). Latency is then measured from the time at which an append was
due, so a stall shows in every append that it delays.

The rate includes the time in which the writers build their batches, for any
number of writers. The processor time for an append includes it too, and the
store's background work. It is not measured with --rate, whose writers spin.

With --compression, the values are JSON events, and MB/s counts the bytes before
compression. Large batches shrink to between a fifth and a third. The time
includes the engine's decompression, with which it validates each batch. It
includes the compression only with --call draft.

With --limits, a reference program runs in alternating rounds with the engine:

  fsync durability, one writer    writes and flushes each batch
  fsync durability, more writers  performs a group commit
  os durability with --burst      copies and checksums each batch in memory
  os durability                   fills a ring buffer that is written to files
                                  in the background

The programs that flush overwrite one file, which a log cannot do. From 16 KiB
per batch, a second reference therefore keeps its bytes in a new file. With os
durability, a second reference writes each batch to a new file, unless you set
--burst, --rate or --timed.`,
		more: `  # latency at 10 000 appends/s with os durability and a flush every 20 ms
  oncelog bench append --durability os --rate 10000 --flush-every 20ms --limits

  # a minute with the rate and the p99 latency of each second, and a plot
  oncelog bench append --rounds 1 --length 1m --bytes 2GiB --html minute.html

  # how throughput and latency grow with the writers, as a web page
  oncelog bench append --writers 1,4,16,64 --html writers.html

  # what each codec costs
  oncelog bench append --durability os --batch 64 --compression none,lz4,zstd`,
		flags: func(cmd *cobra.Command, c *bench.Config) {
			f := cmd.Flags()
			batchFlags(cmd, c)
			writerFlags(cmd, c)
			f.StringVar(&c.Codec, "compression", "", "none, gzip, snappy, lz4 or zstd (default none)")
			f.StringVar((*string)(&c.Call), "call", "", "all (AppendAll) or draft (AppendDraft) (default Append)")
			f.StringVar((*string)(&c.Producer), "producer", "", "plain or idempotent (default idempotent)")
			f.StringVar((*string)(&c.Files), "files", "", "written (the default: reuse the store) or fresh")
			f.Float64Var(&c.Rate, "rate", 0, "total appends per second (default closed loop)")
			f.BoolVar(&c.Timed, "timed", false, "measure latency even if reading the clock slows appends")
			f.Var(ui.SizeFlag{Size: &c.Burst}, "burst", "pause the measurement for a flush after this many bytes")
			f.DurationVar(&c.FlushEvery, "flush-every", 0, "flush the store at this interval (default never)")
		},
	},
	{
		workload: bench.Read,
		short:    "Measure sequential reads",
		long: `Measure sequential reads. The benchmark writes --bytes of records, and then
reads them repeatedly in fetches of 1 MiB, verifying their checksums.

With --limits, a reference program runs in alternating rounds with the engine.
It reads files in pieces of 1 MiB and computes the same checksums.`,
		more: `  oncelog bench read --size 16KiB --cache cold --limits`,
		flags: func(cmd *cobra.Command, c *bench.Config) {
			f := cmd.Flags()
			batchFlags(cmd, c)
			f.IntVar(&c.Writers, "readers", 0, "number of readers (default 1)")
			f.IntVar(&c.Partitions, "partitions", 0, "number of partitions (default 1)")
			f.StringVar((*string)(&c.Cache), "cache", "", "state of the page cache: warm or cold (default warm)")
		},
	},
	{
		workload: bench.Dedup,
		short:    "Measure the cost of deduplication",
		long: `Measure the cost of deduplication. The benchmark compares three cases in
alternating rounds: appends from many idempotent producers, appends from one
producer, and batches that duplicate stored batches. It uses os durability by
default.`,
		more: `  oncelog bench dedup --producers 100000 --size 100`,
		flags: func(cmd *cobra.Command, c *bench.Config) {
			f := cmd.Flags()
			batchFlags(cmd, c)
			writerFlags(cmd, c)
			f.IntVar(&c.Producers, "producers", 0, "number of producers (default 1000)")
		},
	},
	{
		workload: bench.Txn,
		short:    "Measure transactions",
		long: `Measure transactions. Each of the --writers producers has its own transactional
id, and runs one transaction after another. A transaction writes --batch records
to each of --partitions partitions.

Latency is the time from the start of a transaction until its commit is durable
and visible to readers. A transaction is flushed before it is aborted, because
an abort would discard the records that are not in the logs yet. The command
also prints records per second and disk flushes per transaction.

With --limits, a reference program runs in alternating rounds with the engine.
It writes the same bytes without an engine:

  fsync durability, one writer    one write and one flush
  fsync durability, more writers  a group commit
  os durability                   one write`,
		more: `  # 10 records in each of 10 partitions, and the offset of a group
  oncelog bench txn --batch 10 --partitions 10 --offsets --limits

  # many producers share flushes
  oncelog bench txn --writers 64`,
		flags: func(cmd *cobra.Command, c *bench.Config) {
			f := cmd.Flags()
			f.Var(ui.IntSizeFlag{Size: &c.RecordBytes}, "size", "size of a record's value (default 1KiB)")
			f.IntVar(&c.RecordsPerBatch, "batch", 0, "records in each partition (default 1)")
			f.Var(ui.SizeFlag{Size: &c.SegmentBytes}, "segment", "size of a segment (default 64MiB)")
			f.IntVar(&c.Partitions, "partitions", 0, "partitions of each transaction (default 1)")
			f.IntVar(&c.Writers, "writers", 0, "number of producers (default 1)")
			durabilityFlag(cmd, c)
			f.StringVar((*string)(&c.Files), "files", "", "written (the default: reuse the store) or fresh")
			f.BoolVar(&c.WithOffsets, "offsets", false, "also commit a group offset in each transaction")
			f.Float64Var(&c.AbortShare, "abort", 0, "share of transactions that are aborted, 0 to 1")
		},
	},
	{
		workload: bench.Pipeline,
		short:    "Measure an exactly-once pipeline",
		long: `Measure two ways to copy a topic exactly once with the library. They run in
alternating rounds, and the report says how many times as fast RunPipeline is.

Store.RunPipeline chooses the size of its transactions, so --batch sets only the
batches of its input. It has --writers workers, at most 1000, with one partition
of the input each. A round consists of whole calls, each over up to 128 MiB, so
it can last longer than --length. The output is checked after each round.

The loop by hand polls --batch records, sends them to another topic, and commits
them in one transaction with its position. Latency is the time of one such pass.
Latencies and the figures of each second are those of the loop only.

Each way has two reference programs. They check and decode the same batches in
memory, and encode them again. One overwrites a file with them, and the other
keeps its bytes in a new file, as a log must. With fsync durability, they also
flush each transaction. The references of RunPipeline have its workers and the
average size of its transactions. They write in the background, and go on while
up to four commits wait for a flush.

All programs run with warm memory. Before each round, the benchmark syncs the
file system, and touches as much memory as the round may write. A virtual
machine would otherwise charge the programs that keep bytes for each new page.`,
		more: `  oncelog bench pipeline --durability os,fsync --rounds 9
  oncelog bench pipeline --durability os,fsync --batch 10,100,500`,
		flags: func(cmd *cobra.Command, c *bench.Config) {
			f := cmd.Flags()
			f.Var(ui.IntSizeFlag{Size: &c.RecordBytes}, "size", "size of a record's value (default 100)")
			f.IntVar(&c.RecordsPerBatch, "batch", 0, "records per input batch, and per transaction of the loop (default 500)")
			f.Var(ui.SizeFlag{Size: &c.SegmentBytes}, "segment", "size of a segment (default 64MiB)")
			f.IntVar(&c.Writers, "writers", 0, "loops, which each read all of the input, and workers of RunPipeline (default 1)")
			durabilityFlag(cmd, c)
		},
	},
	{
		workload: bench.Offsets,
		short:    "Measure offset commits outside of transactions",
		long: `Measure offset commits. --writers goroutines commit offsets for --groups
consumer groups, and each commit covers --partitions partitions. A commit
returns when it is as durable as --durability requires.

With --limits, a reference program runs in alternating rounds with the engine.
It writes the same bytes without an engine:

  fsync durability, one writer    one write and one flush
  fsync durability, more writers  a group commit
  os durability                   one write`,
		more: `  oncelog bench offsets --groups 100 --partitions 10 --writers 16 --limits`,
		flags: func(cmd *cobra.Command, c *bench.Config) {
			f := cmd.Flags()
			f.IntVar(&c.Groups, "groups", 0, "number of groups (default 1)")
			f.IntVar(&c.Partitions, "partitions", 0, "partitions of each commit (default 1)")
			f.IntVar(&c.Writers, "writers", 0, "number of writers (default 1)")
			f.Var(ui.SizeFlag{Size: &c.SegmentBytes}, "segment", "size of a segment (default 64MiB)")
			durabilityFlag(cmd, c)
			f.StringVar((*string)(&c.Files), "files", "", "written (the default: reuse the store) or fresh")
		},
	},
	{
		workload: bench.Aborted,
		short:    "Measure reads that follow aborted transactions",
		long: `Measure reads with read_committed isolation. The benchmark compares records that
follow many aborted transactions with the same records after a single aborted
transaction. The cost of a fetch should be the same in both cases.`,
		more: `  oncelog bench aborted --transactions 100000 --long`,
		flags: func(cmd *cobra.Command, c *bench.Config) {
			f := cmd.Flags()
			batchFlags(cmd, c)
			f.IntVar(&c.Transactions, "transactions", 0, "number of aborted transactions (default 10000)")
			f.BoolVar(&c.Long, "long", false, "add a transaction that spans all the others")
		},
	},
	{
		workload: bench.Recovery,
		short:    "Measure recovery after kill -9 and after a power loss",
		long: `Measure recovery after a crash. A child process writes --bytes of records and is
killed with kill -9. The benchmark then opens copies of its directory, both
unchanged and after a simulated power loss. The simulation discards the write
buffer, changes the boot id and drops the files from the page cache.

With --limits, a reference program runs in alternating rounds with the engine.
It reads, checksums, rewrites and flushes as much data as may accumulate between
two checkpoints.`,
		more: `  oncelog bench recovery --bytes 1GiB --durability os --limits
  oncelog bench recovery --bytes 900MiB --durability os --backlog 64MiB
  oncelog bench recovery --bytes 1MiB --partitions 1000 --written 1`,
		flags: func(cmd *cobra.Command, c *bench.Config) {
			f := cmd.Flags()
			f.IntVar(&c.Written, "written", 0, "number of partitions that receive data (default all)")
			f.Var(ui.SizeFlag{Size: &c.BacklogBytes}, "backlog", "with os durability, appends wait for a checkpoint after this many bytes (default: never)")
			batchFlags(cmd, c)
			durabilityFlag(cmd, c)
			f.IntVar(&c.Partitions, "partitions", 0, "number of partitions (default 1)")
		},
	},
	{
		workload: bench.Compaction,
		short:    "Measure compaction",
		long: `Measure compaction. The benchmark writes a changelog with transactions, aborts
and tombstones, and compacts copies of it. It reports bytes per second, bytes
per second of processor time, and memory use. It also checks that each copy ends
up with exactly the newest record of each key.

Without compression, it also measures a plain copy of the log, the cleaner's
disk reads and writes alone, and the effect of compaction on appends to another
topic with fsync durability.`,
		more: `  # one small case
  oncelog bench compaction --records 1000000 --keys 10000 --compression zstd`,
		flags: func(cmd *cobra.Command, c *bench.Config) {
			f := cmd.Flags()
			f.IntVar(&c.Records, "records", 0, "records of the changelog (default 10000000)")
			f.IntVar(&c.Keys, "keys", 0, "number of keys (default 1 % of the records, then 50 %)")
			f.StringVar(&c.Codec, "compression", "", "none, gzip, snappy, lz4 or zstd (default none, and then lz4)")
			f.Var(ui.IntSizeFlag{Size: &c.RecordBytes}, "size", "size of a record's value (default 100)")
			f.IntVar(&c.RecordsPerBatch, "batch", 0, "records per batch (default 100)")
			f.Var(ui.SizeFlag{Size: &c.SegmentBytes}, "segment", "size of a segment (default 64MiB)")
			f.IntVar(&c.Rounds, "rounds", 0, "number of rounds (default 3)")
		},
	},
	{
		workload: bench.Limits,
		short:    "Compare the engine with minimal reference programs",
		long: `Measure what this machine does with minimal reference programs. Each group
of programs runs in alternating rounds with the engine:

  memory  copying and checksumming in memory, a ring buffer with background
          writes, one write call per append, and a mapped segment with and
          without populated pages
  flush   writing and flushing a file whose blocks were written before, and one
          whose blocks were not; mapped segments with msync and with fdatasync
  shared  a group commit
  read    reads of 1 MiB with checksums

Each ratio is relative to the first program of its group. The group memory does
not count the time in which the batches are built.`,
		more: `  oncelog bench limits --size 16KiB --dir /mnt/nvme`,
		flags: func(cmd *cobra.Command, c *bench.Config) {
			f := cmd.Flags()
			batchFlags(cmd, c)
			f.IntVar(&c.Writers, "writers", 0, "number of writers that share flushes (default 16)")
		},
	},
}

// batchFlags adds the flags for the batches that are appended.
func batchFlags(cmd *cobra.Command, c *bench.Config) {
	f := cmd.Flags()
	f.Var(ui.IntSizeFlag{Size: &c.RecordBytes}, "size", "size of a record's value (default 1KiB)")
	f.IntVar(&c.RecordsPerBatch, "batch", 0, "records per batch (default 1)")
	f.Var(ui.SizeFlag{Size: &c.SegmentBytes}, "segment", "size of a segment (default 64MiB)")
}

// writerFlags adds the flags for the writers.
func writerFlags(cmd *cobra.Command, c *bench.Config) {
	f := cmd.Flags()
	f.IntVar(&c.Writers, "writers", 0, "number of writers (default 1)")
	f.IntVar(&c.Partitions, "partitions", 0, "number of partitions (default 1)")
	durabilityFlag(cmd, c)
}

// durabilityFlag adds the flag --durability.
func durabilityFlag(cmd *cobra.Command, c *bench.Config) {
	usual := "fsync"
	if c.Workload == bench.Dedup {
		usual = "os"
	}
	cmd.Flags().StringVar(&c.Level, "durability", "", "os or fsync (default "+usual+")")
	ui.CompleteChoices(cmd, "durability", "fsync", "os")
}

func newBenchWorkloadCommand(w benchWorkload) *cobra.Command {
	r := &benchRun{config: bench.Config{Workload: w.workload}}
	name, series := string(w.workload), &ui.Series{}
	cmd := &cobra.Command{
		Use:     name,
		Short:   w.short,
		Example: fmt.Sprintf("  oncelog bench %s\n\n%s", name, w.more),
		Args:    ui.Usage(cobra.NoArgs),
		RunE:    func(cmd *cobra.Command, _ []string) error { return r.runWorkload(cmd, series) },
	}
	if w.workload == bench.Compaction { // its rounds end with the changelog
		r.commonFlags(cmd)
	} else {
		r.flags(cmd)
	}
	w.flags(cmd, &r.config)
	cmd.Flags().DurationVar(&r.config.Warmup, "warmup", 0, "warm-up time of each program (default 200ms)")
	if w.workload != bench.Limits && w.workload != bench.Dedup && w.workload != bench.Aborted && w.workload != bench.Compaction {
		cmd.Flags().BoolVar(&r.config.Limits, "limits", w.workload == bench.Pipeline, "also run the reference programs, and print ratios")
	}
	if w.workload == bench.Limits { // Only the size applies to all its groups.
		series.Allow(cmd.Flags(), "size")
	} else {
		series.Allow(cmd.Flags(), seriesFlags...)
	}
	cmd.Long = w.long + "\n\n" + seriesHelp(series) + "\n\n" + benchExitHelp
	return cmd
}

// runWorkload measures a workload for each combination of a series, after it has checked all of them.
func (r *benchRun) runWorkload(cmd *cobra.Command, series *ui.Series) error {
	noteZeroCounts(cmd)
	var estimate bench.Estimate
	err := series.Each(func([]ui.Choice) error {
		c, err := r.config.Normalize()
		if err != nil {
			return trimPackage(err)
		}
		one := c.Estimate()
		estimate.Disk = max(estimate.Disk, one.Disk)
		estimate.Time += one.Time
		return nil
	})
	if err != nil {
		return ui.UsageError(cmd, err)
	}
	return r.run(cmd, estimate, func(ctx context.Context, space *bench.Workspace) (*bench.Report, error) {
		progress := r.prepare(cmd)
		defer progress.Done()
		var all *bench.Report
		err := series.Each(func(point []ui.Choice) error {
			one, err := bench.Run(ctx, space, r.config)
			r.addPoint(point, one)
			if all == nil {
				all = one
				return err
			}
			all.Results = append(all.Results, one.Results...)
			all.Rows = append(all.Rows, one.Rows...)
			all.Interrupted = one.Interrupted
			return err
		})
		return all, err
	})
}

// noteZeroCounts says so if package bench replaces a count of 0 with its default.
func noteZeroCounts(cmd *cobra.Command) {
	flags := cmd.Flags()
	for _, name := range []string{"writers", "readers", "producers", "partitions", "groups", "batch", "transactions", "records", "keys", "written", "rounds"} {
		if flags.Changed(name) && flags.Lookup(name).Value.String() == "0" {
			fmt.Fprintf(cmd.ErrOrStderr(), "--%s is 0, so its default is used\n", name)
		}
	}
}

// addPoint notes the main result for one combination of a series, and makes the rows of its report name it.
func (r *benchRun) addPoint(point []ui.Choice, report *bench.Report) {
	if len(point) == 0 || len(report.Results) == 0 {
		return
	}
	for i := range report.Rows {
		row := &report.Rows[i]
		row.What += ", " + pointText(point)
		for _, c := range point {
			row.ID += "/" + c.Flag + "=" + c.Value
		}
	}
	// These workloads have several main results for one combination.
	if w := r.config.Workload; w != bench.Limits && w != bench.Compaction {
		main := slices.IndexFunc(report.Results, func(one bench.Result) bool { return one.Side == "engine" })
		r.series = append(r.series, seriesRow{point, report.Results[max(main, 0)]})
	}
	for _, one := range report.Results {
		if one.Side == runPipelineSide { // It chooses the size of its transactions, so its table counts records.
			one.Ops = pipelineRecords(&one)
			r.runSeries = append(r.runSeries, seriesRow{point, one})
		}
	}
}

// trimPackage removes the package name from the text of an error.
func trimPackage(err error) error {
	return &shortError{err}
}

// shortError is an error without the package name in its text.
type shortError struct{ err error }

func (e *shortError) Error() string { return strings.TrimPrefix(e.err.Error(), "bench: ") }
func (e *shortError) Unwrap() error { return e.err }
