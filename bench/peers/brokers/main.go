// Command brokers compares "oncelog serve" with Apache Kafka and kfake, using the same client.
//
//	go run ./brokers -dir /mnt/nvme
//	go run ./brokers -only transactions -rounds 9 -time 5s
//
// Every broker has its own process and directory, and the client has another process. The brokers
// alternate in each round. A value is the median of the rounds, and a ratio is the median of the
// ratios of each round.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/oncelog/oncelog/bench"
	"github.com/oncelog/oncelog/bench/peers/internal/report"
)

const usage = `Compare "oncelog serve" with Apache Kafka and kfake, using the same client.

  go run ./brokers -dir /mnt/nvme
  go run ./brokers -only transactions -rounds 9 -time 5s
  go run ./brokers -warm 0                        # quick, and unfair to Kafka
  go run ./brokers -cluster                       # three nodes of each
  go run ./brokers -only lean -save brokers.json -html page.html -with peers.json
  go run ./brokers -baseline ./old-oncelog -without kafka,kfake -only lean

These brokers run, unless -without names them. "-without kafka" leaves out all
three Kafkas, and then Java is not needed.

  fsync    oncelog with its default durability, which flushes before it answers
  os       oncelog with os durability, which does not
  tuned    Kafka with a transaction backoff of 1 ms and the system's socket
           buffers
  synced   the tuned Kafka with flush.messages=1, which flushes before it
           answers
  default  Kafka with its default settings
  kfake    the test broker of franz-go, which keeps everything in memory
  bare     servers that validate nothing and do only the unavoidable work, to
           show what the machine can do with the same client

With -baseline, a second build of oncelog runs in alternating rounds. Each ratio
has its range over the rounds, so that you can distinguish a change from noise.

The bare servers run only some workloads:

  bare fsync  runs lean-plain, lean-wide, lean-1m and lean-16k. It answers all
              waiting producers after a single direct write and flush. With
              -cluster, it runs lean-1m: one leader sends each write to two
              followers, and answers when all three have flushed.
  bare cache  runs these four workloads and lean-tls. It serves consumers from
              the page cache, with sendfile unless they use TLS.
  bare ring   runs transactions-1 and transactions-64. It overwrites a ring
              file. Produce and EndTxn each wait for one shared flush.

Workloads that begin with "lean" use a minimal client, which sends prebuilt
batches and discards what it fetches. For example, lean-1m measures one client
with batches of 1 MB, and a consumer that arrives after it. The other workloads
use franz-go, except for java-defaults. These four send JSON events of 1 KiB
to a single node:

  lean-cold       measures one minimal consumer of records that were removed
                  from the page cache. Each round of oncelog first waits up to
                  30 s for a checkpoint.
  lean-tls        measures one minimal consumer over TLS, with a self-signed
                  certificate that is made for the run.
  franz-defaults  produces and then consumes with the defaults of franz-go, and
                  counts the bytes before compression. In contrast, throughput
                  sends uncompressed zeros with a larger buffer.
  java-defaults   runs Kafka's ProducerPerformance with the defaults of the Java
                  producer, and measures how fast the topic grows. It always
                  needs Java, and runs only if -only names it. Each round starts
                  a JVM, whose warm-up does not count. The warm-up ends when the
                  JVM compiles little, or at the latest after about 2 GiB or the
                  time of -warm.

workload-steady runs bench/workloads/steady.yaml for the time of a round, and
reports its end-to-end latency. workload-backlog reports the same while a second
group catches up with what was written in ten times that time.

The workloads quota-rate and quota-latency run only if -only names them, and
need brokers that enforce quotas. The same holds for queue-rate and
queue-latency, which need share groups: set KAFKA_VERSION=4.4.0.

`

// settings are the flags.
type settings struct {
	dir           string
	source        string // module oncelog
	program       string // oncelog; "": it is built
	baseline      string // another build of oncelog to compare with; "": none
	html, save    string // files to write too; "": none
	format        string // of the standard output: text or json
	with          string // results of other logs, for the page
	only, without []string
	cluster       bool // three nodes of each
	rounds        int
	checkpointed  int // rounds of lean-plain, whose consumers then wait for a checkpoint; 0: the usual rounds, without a wait
	length, warm  time.Duration
	partitions    int // for the time that a start takes
	rate          int // records a second, for latencies
	records       int // of a changelog that is compacted
	progress      func(string)
}

func main() {
	serveIfAsked()
	s := settings{progress: report.ShowProgress}
	flag.StringVar(&s.dir, "dir", ".", "where to make a directory for the data: on the file system to measure")
	flag.StringVar(&s.source, "source", "../..", "directory of the module oncelog; KAFKA_VERSION selects the version of Kafka")
	flag.StringVar(&s.format, "o", "text", "format: text, or json as -save writes it")
	flag.StringVar(&s.html, "html", "", "also write the results to this file, as a web page")
	flag.StringVar(&s.save, "save", "", "also write the results to this file, for the flag --peers of oncelog bench")
	flag.StringVar(&s.with, "with", "", "show these results of other logs on the page too: a file of 'make bench-peers SAVE=file'")
	flag.StringVar(&s.program, "program", "", "measure this oncelog, and build none")
	flag.StringVar(&s.baseline, "baseline", "", "also measure this other build of oncelog, and compare with it")
	only := flag.String("only", "", "work to measure, of "+strings.Join(workNames(works), ",")+"; with -cluster of "+strings.Join(workNames(clusterWorks), ",")+"; or how several of them begin")
	without := flag.String("without", "", "brokers to leave out, of "+strings.Join(brokerNames, ","))
	flag.BoolVar(&s.cluster, "cluster", false, "measure three nodes of each, with three replicas of which two must answer")
	flag.IntVar(&s.rounds, "rounds", 5, "rounds of each")
	flag.IntVar(&s.checkpointed, "checkpointed", 0, "run this many rounds of lean-plain, whose consumers then wait up to 30 s for a checkpoint of oncelog")
	flag.DurationVar(&s.length, "time", 2*time.Second, "length of a round")
	flag.DurationVar(&s.warm, "warm", time.Minute,
		"the longest warm-up of a Kafka, for each workload and node, and of the Java producer; it ends when the JVM has compiled them")
	flag.IntVar(&s.partitions, "partitions", 1000, "partitions that a broker has when its start is measured")
	flag.IntVar(&s.rate, "rate", 1000, "records a second when latencies are measured")
	flag.IntVar(&s.records, "records", 10_000_000, "records of a changelog that is compacted, at least 100; its keys are a hundredth of that, and half")
	flag.Usage = func() {
		fmt.Fprint(flag.CommandLine.Output(), usage)
		flag.PrintDefaults()
	}
	flag.Parse()
	s.only, s.without = report.Split(*only), report.Split(*without)
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := s.measureAndShow(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "brokers:", err)
		os.Exit(1)
	}
}

// measureAndShow prints the results and writes their files, also those before an error.
func (s *settings) measureAndShow(ctx context.Context) error {
	if s.format != "text" && s.format != "json" {
		return fmt.Errorf("-o %q: want text or json", s.format)
	}
	logs, err := report.Load(s.with)
	if err != nil {
		return err
	}
	t, err := run(ctx, s)
	s.progress("")
	if t == nil || len(t.Results) == 0 {
		return err
	}
	t.Interrupted = err != nil
	if s.format == "json" {
		err = errors.Join(err, t.report().WriteJSON(os.Stdout))
	} else {
		t.write(os.Stdout)
	}
	return errors.Join(err, report.Save(&bench.Page{Report: t.report(), Peers: logs}, s.save, s.html))
}

// run starts the brokers, measures, and stops them. It returns what was measured before an error.
func run(ctx context.Context, s *settings) (t *table, err error) {
	chosen, err := s.selected()
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp(s.dir, "oncelog-brokers-")
	if err == nil {
		dir, err = filepath.Abs(dir)
	}
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	inside := *s
	inside.dir = dir // The files that the rounds write are removed with it.
	s = &inside
	all, err := s.brokers(ctx, dir)
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(b *broker) bool { return !slices.ContainsFunc(chosen, b.takesPartIn) })
	if err := certify(all, chosen, dir); err != nil {
		return nil, err
	}
	t = &table{brokers: all, Report: bench.Report{Started: time.Now(), Profile: "brokers"}}
	if t.Machine, err = machine(ctx, dir); err != nil {
		return nil, err
	}
	defer func() {
		for _, b := range all {
			err = errors.Join(err, b.kill()) // the last node of Kafka would wait minutes for a controller
		}
	}()
	for _, b := range all {
		s.progress("start " + b.title)
		if err := b.start(ctx); err != nil {
			return t, err
		}
	}
	if err := s.warmUp(ctx, t, chosen); err != nil {
		return t, err
	}
	for i := range chosen {
		if err := s.measure(ctx, t, &chosen[i]); err != nil {
			return t, err
		}
	}
	return t, nil
}

// turn runs one round of a workload on one broker, with a topic of its own.
func (s *settings) turn(ctx context.Context, b *broker, w *work, warms bool, which string) ([]figure, error) {
	s.progress(fmt.Sprintf("%s, %s: %s", w.name, which, b.title))
	b.turns++
	m := measurement{settings: s, broker: b, warms: warms, topic: fmt.Sprintf("%s-%d", w.name, b.turns)}
	do := m.do
	if b.compiles && !w.once {
		do = m.doOnJVM
	}
	if err := do(ctx, w); err != nil {
		return nil, fmt.Errorf("%s with %s: %w", w.name, b.title, err)
	}
	return m.figures, nil
}

// measure runs a workload on the brokers in alternating rounds, after one round that does not count.
func (s *settings) measure(ctx context.Context, t *table, w *work) error {
	rounds := 1
	order := slices.DeleteFunc(slices.Clone(t.brokers), func(b *broker) bool { return !b.takesPartIn(*w) })
	if !w.once {
		rounds = s.rounds
		if w.name == "lean-plain" && s.checkpointed > 0 {
			rounds = s.checkpointed
		}
		for _, b := range order {
			if _, err := s.turn(ctx, b, w, true, "warm-up"); err != nil {
				return err
			}
		}
	}
	for round := 1; round <= rounds; round++ {
		for _, b := range order {
			figures, err := s.turn(ctx, b, w, false, fmt.Sprintf("round %d of %d", round, rounds))
			if err != nil {
				return err
			}
			t.add(b, figures)
		}
		slices.Reverse(order) // so that no broker always follows the same one
	}
	return nil
}

// machine describes the machine, and the disk of a directory.
func machine(ctx context.Context, dir string) (bench.Machine, error) {
	space, err := bench.OpenWorkspace(filepath.Join(dir, "machine"))
	if err != nil {
		return bench.Machine{}, err
	}
	m, err := bench.ThisMachine(ctx, space)
	return m, errors.Join(err, space.Close(false))
}
