package measure

import (
	"fmt"
	"strings"

	"github.com/oncelog/oncelog/bench"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
)

const benchExitHelp = `Exit status: 0 measured, 2 could not measure (wrong usage included),
3 stopped by Ctrl-C or SIGTERM, after printing the completed rounds.`

const benchHelp = `Measure the engine on this machine, or put load on a running broker.

The commands produce, consume, transactions and latency load a broker, which can
be oncelog or Apache Kafka. 'oncelog bench --server HOST:PORT' runs all four.
They create topics of their own and delete them, unless you name one
with --topic.

The command workload runs a mix of producers and consumers that a file
describes, on a broker or on the engine in this process.

The other benchmarks run the engine in this process, and never use a broker.
All their files are in DIR/` + benchDirName + ` (--dir), which is removed at the end.
They print how much disk space and time they need, and do not start if there is
too little space. Each figure is the median of several rounds. A workload also
reports the processor time for one operation.

If the rounds of a workload or a load add up to ten seconds, it also prints the
rate and the latencies of each second, and --html plots them.

--profile has two meanings. With a broker, it names a saved connection, as in
the other commands. In the benchmarks of the engine, it names a directory for
pprof profiles.

The flags below are for the run of all four loads on a broker.`

const serverHelp = `Each round creates a topic whose name begins with oncelog-bench-, and deletes
it, also after an error or Ctrl-C. Other topics are never touched, but the load
slows down the broker's other clients. The user needs the ACLs Create, Write,
Read and Delete on topics with that prefix, and Write on transactional ids with
that prefix. After kill -9 or a second Ctrl-C, delete the topic yourself.

With --topic, the load uses all partitions of an existing topic, and its records
stay there. So choose a topic that no other client uses. Only consume writes
nothing to a topic that has records.

The values of the records are JSON events, which compress to between a fifth and
a third in large batches. MB/s counts the bytes before compression.

` + ui.ClientHelp + "\n\n" + benchExitHelp

const produceLoadHelp = `Measure the throughput of a running broker, and the latency of its produce
requests. A minimal client sends one prebuilt batch repeatedly, with acks=all
and without idempotence, so the time includes no compression by the client. It
keeps five requests in flight on each connection. The latency therefore includes
the wait behind the four earlier requests. The client counts the bytes of whole
batches, and stops with an error if a leader changes.`

const produceLoadExamples = `  oncelog bench produce --server localhost:9092 --size 100 --batch 1
  oncelog bench produce --server localhost:9092 --compression none,lz4,zstd
  oncelog bench produce --server localhost:9092 --writers 1,4,16 --html p.html`

const consumeLoadHelp = `Measure how fast a running broker serves records, and the latency of its fetch
requests. Each round first fills a topic, and then reads it repeatedly with a
minimal client and without a consumer group. The records are recent, so the
broker usually finds them in its page cache. The client does not decompress.

If --topic names a topic that has records, each round reads those from the start
and writes nothing. MB/s then counts their bytes as they are stored.`

const transactionsLoadHelp = `Measure transactions per second on a running broker, and the time from the start
of a transaction until its commit is acknowledged. Each producer is a client of
franz-go, and commits one transaction after another.

Kafka's protocol cannot delete a transactional id. The ids of the benchmark have
no ongoing transaction when it ends, and the broker forgets them after
transactional.id.expiration.ms, which is seven days by default.`

const latencyLoadHelp = `Measure the time from a producer to a consumer through a running broker. Records
are due at a fixed rate, whatever the broker does, so a stall shows in every
record that it delays. Both clients use franz-go. The producer is idempotent,
and uses acks=all.`

const benchExamples = `  # a first check of this machine, in about five minutes
  oncelog bench suite --dir /var/lib/oncelog

  # produce, consume, transactions and latency on a running broker
  oncelog bench --server localhost:9092

  # a workload file of the OpenMessaging Benchmark, for half a minute
  oncelog bench workload orders.yaml --warmup 5s --length 30s

  # 16 writers with fsync durability, compared with a plain group commit
  oncelog bench append --durability fsync --writers 16 --limits

  # a series, with charts of throughput and latency
  oncelog bench append --writers 1,4,16,64 --html writers.html

  # the results as a web page in one file
  oncelog bench suite --html report.html`

var benchSuiteHelp = `Measure the main operations of the engine. Each row shows what was measured, the
result, and its share of a reference. That is the result of a minimal program
that does only the unavoidable work, in alternating rounds. The report ends with
the main figures for appends, transactions, pipelines and reads.

Most references overwrite one file, which a log cannot do. Sustained appends,
large flushes and pipelines therefore have a second reference, which keeps its
bytes in a new file. The report shows both shares.

  quick     the default; takes about five minutes, with rounds of one second
  standard  takes up to half an hour, with more rounds and more data
  nvme      takes up to two hours, and needs a fast disk with 68 GiB free

A row is marked noisy if its rounds differ by more than 25%, if it has fewer
than three rounds, or if other programs use more than a fifth of the processors.
The report then shows the range of its rounds. While time remains, disturbed
rounds are repeated, and a main figure gets up to 12 rounds to become steady,
unless you set --rounds. The 25% do not apply to the lowest and the highest of
6 rounds, to the two at each end of 9, and so on.

The group bulk compares durable throughput with the drive's own rate for new
files.

The group cores raises GOMAXPROCS step by step, and shows how much of the drive,
the flusher and the processors is in use. It names the busiest of them as the
bottleneck if that reaches 80%. The quick suite has at most three steps, and
only records of 1 KiB.
From eight cores on, this group also measures the journal with its path for many
cores on and off, and says which to choose.

--goals adds the project's own performance goals and the ids of the rows. The
JSON output always has them. A missed goal is not an error.

--only accepts these groups, by name or by the id that --goals shows:

` + benchPromises() + `
` + benchExitHelp

// benchPromises lists what a suite can measure.
func benchPromises() string {
	var b strings.Builder
	for _, p := range bench.Promises() {
		fmt.Fprintf(&b, "  %-13s %s\n", p.Name, p.What)
	}
	return b.String()
}

const benchSuiteExamples = `  oncelog bench suite
  oncelog bench suite standard --only flush,shared-flush --dir /mnt/nvme

  # before and after a change
  oncelog bench suite standard -o json > before.json
  oncelog bench suite standard -o json > after.json
  oncelog bench compare before.json after.json`

const benchScaleHelp = `Run each workload at three sizes, and print its cost per unit and whether that
cost is constant, linear or worse. Ten times the work should cost at most ten
times as much. An operation on one of many objects should not become more
expensive with their number.

The costs are elapsed time, processor time, allocations, retained memory, bytes
read and written, file system calls, and flushes. Growth is the exponent between
the two larger sizes, so 1 is linear and 2 is quadratic. Elapsed time is shown
but not judged, because other programs affect it.

The default run takes about a minute. --times 10 uses larger sizes and takes at
least ten times as long.

` + benchExitHelp

const benchScaleExamples = `  oncelog bench scale
  oncelog bench scale --only transaction,transaction-os --times 10

  # before and after a change; one round shows only fivefold changes of time
  oncelog bench scale --rounds 3 -o json > before.json
  oncelog bench scale --rounds 3 -o json > after.json
  oncelog bench compare before.json after.json`

const benchCompareHelp = `Compare two files that 'oncelog bench … -o json' wrote. For each workload in
both files, the command compares the main figure and the p99 latency, and prints
the medians, the ranges, the change from A to B, a p-value and a verdict:

  better, worse  the medians differ by at least 5% with p below 0.01, or by at
                 least 25% with p below 0.05, or all rounds differ fivefold
  ~              the medians differ by less than 10%, and the rounds are steady
                 enough to rule out a change by half
  ?              unknown: the rounds are too few or too noisy, or a reference
                 program changed enough to explain a change of less than 40%

The p-value comes from a Mann-Whitney test, or from a t-test for three or four
rounds. Fewer rounds allow no test, and more rounds find smaller changes. Only
the reference programs of a suite or of --limits show whether the machine itself
changed its speed between the runs. Without them, repeat both runs before you
trust a small change.

The runs may differ in options, such as --durability, and the command names
these. An option that varies within a run, as in a series, must be equal. If
the main figures have different units, the command compares the rates instead.

The runs may also be from different drives, file systems, numbers of cores and
machines, or from other versions of the kernel, Go or oncelog. The command names
each difference, and also another broker or replication factor.

Exit status: 0 compared, 2 could not compare (wrong usage included).`

const benchCompareExamples = `  oncelog bench compare before.json after.json
  oncelog bench compare before.json after.json --html page.html

  # what an option changes
  oncelog bench append -o json > plain.json
  oncelog bench append --call draft -o json > draft.json
  oncelog bench compare plain.json draft.json

  # two drives
  oncelog bench suite --dir /mnt/old -o json > old.json
  oncelog bench suite --dir /mnt/new -o json > new.json
  oncelog bench compare old.json new.json

  # only what got worse
  oncelog bench compare -o json before.json after.json |
      jq 'select(.verdict == "worse")'`

const filesHelp = `Run producers and consumer groups as a workload file of the OpenMessaging
Benchmark describes them, and check that each group gets each record once. The
workload runs on the engine in this process, or with --server on oncelog, Kafka
or any other Kafka broker. This is a complete file:

  name: Orders
  topics: 1
  partitionsPerTopic: 16
  producersPerTopic: 4
  subscriptionsPerTopic: 1     # consumer groups
  consumerPerSubscription: 2
  producerRate: 10000          # of all producers; 0 finds the highest rate
  messageSize: 1024
  warmupDurationMinutes: 0.1
  testDurationMinutes: 0.5

The other keys are keyDistributor, messageSizeDistribution, payloadFile,
useRandomizedPayloads, randomBytesRatio, randomizedPayloadPoolSize,
consumerBacklogSizeGB and backlogDrainRatio. The guide
docs/how-to/workloads.md explains all keys and the report.

Latency counts from the time at which a record was due, so a stall shows in
every record that it delays. If the rate is not reached, the report says so, and
latency counts from the send. --rate takes a series of values with commas.

On a broker, the names of the topics, groups and transactional ids begin with
oncelog-bench-. The user needs the ACLs Create, Write, Read and Delete on such
topics, Read on such groups, and Write on such ids. The topics are deleted at
the end, also after Ctrl-C, and the broker lets the groups and ids expire. A
default connection is never used, so name the broker with a flag.

Exit status: 0 measured, 1 a record was lost, repeated or out of order, 2 could
not measure (wrong usage included), 3 stopped by Ctrl-C or SIGTERM.`

const filesExamples = `  oncelog bench workload orders.yaml
  oncelog bench workload orders.yaml --server localhost:9092 --transaction 100

  # the latency of two workloads that run together
  oncelog bench workload orders.yaml backfill.yaml --together

  # latency at three rates, as a web page
  oncelog bench workload orders.yaml --rate 10000,50000,100000 --html rates.html

  # how much time and disk space some files need
  oncelog bench workload *.yaml --check`
