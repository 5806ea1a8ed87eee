// Command brokers measures "oncelog serve" beside Apache Kafka and kfake, with the same client.
//
//	go run ./brokers -dir /mnt/nvme
//	go run ./brokers -only transactions -rounds 9 -time 5s
//
// Every broker has a process and a directory of its own, and the client has another process.
// In each round they take turns. A figure is the median of the rounds, and a ratio the median
// of the ratios of each round.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/oncelog/oncelog/bench"
)

const usage = `Measure "oncelog serve" beside Apache Kafka and kfake, with the same client.

  go run ./brokers -dir /mnt/nvme
  go run ./brokers -only transactions -rounds 9 -time 5s
  go run ./brokers -without kafka          # needs no Java

Kafka answers before its records are on the device, so it is compared with
oncelog at level os. What oncelog does at level fsync is shown too. kfake keeps
everything in memory.

`

// settings are the flags.
type settings struct {
	dir           string
	source        string // module oncelog
	html          string // file to write too; "": none
	only, without []string
	rounds        int
	length        time.Duration
	partitions    int // for the time that a start takes
	rate          int // records a second, for latencies
	progress      func(string)
}

func main() {
	if len(os.Args) > 2 && os.Args[1] == kfakeArgument {
		if err := serveKfake(os.Args[2]); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	s := settings{progress: func(text string) { fmt.Fprintf(os.Stderr, "\r%-90s\r%s", "", text) }}
	flag.StringVar(&s.dir, "dir", ".", "where to make a directory for the data: on the file system to measure")
	flag.StringVar(&s.source, "source", "../..", "directory of the module oncelog; KAFKA_VERSION selects the version of Kafka")
	flag.StringVar(&s.html, "html", "", "also write the results to this file, as a web page")
	only := flag.String("only", "", "work to measure, of "+strings.Join(workNames(), ",")+"; or how several of them begin")
	without := flag.String("without", "", "brokers to leave out, of fsync,kafka,kfake")
	flag.IntVar(&s.rounds, "rounds", 5, "rounds of each")
	flag.DurationVar(&s.length, "time", 2*time.Second, "length of a round")
	flag.IntVar(&s.partitions, "partitions", 1000, "partitions that a broker has when its start is measured")
	flag.IntVar(&s.rate, "rate", 1000, "records a second when latencies are measured")
	flag.Usage = func() {
		fmt.Fprint(flag.CommandLine.Output(), usage)
		flag.PrintDefaults()
	}
	flag.Parse()
	s.only, s.without = split(*only), split(*without)
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	t, err := run(ctx, &s)
	s.progress("")
	if t != nil {
		t.write(os.Stdout)
	}
	if t != nil && s.html != "" && len(t.Results) > 0 {
		t.Interrupted = err != nil
		err = errors.Join(err, t.writePage(s.html))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "brokers:", err)
		os.Exit(1)
	}
}

func split(list string) []string {
	return strings.FieldsFunc(list, func(r rune) bool { return r == ',' })
}

// warmUps is the number of rounds that do not count, at most. Java compiles Kafka meanwhile.
const warmUps = 3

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
	all, err := s.brokers(ctx, dir)
	if err != nil {
		return nil, err
	}
	t = &table{brokers: all, Report: bench.Report{Started: time.Now(), Profile: "peers"}}
	if t.Machine, err = machine(ctx, dir); err != nil {
		return nil, err
	}
	defer func() {
		for _, b := range all {
			err = errors.Join(err, b.stop())
		}
	}()
	for _, b := range all {
		s.progress("start " + b.title)
		if err := b.start(ctx); err != nil {
			return t, err
		}
	}
	for i := range chosen {
		for round := 1 - min(s.rounds, warmUps); round <= s.rounds; round++ {
			for _, b := range all {
				s.progress(fmt.Sprintf("%s, round %d of %d: %s", chosen[i].name, max(round, 0), s.rounds, b.title))
				m := measurement{settings: s, broker: b, topic: fmt.Sprintf("%s-%d", chosen[i].name, warmUps+round)}
				if err := chosen[i].run(&m, ctx); err != nil {
					return t, fmt.Errorf("%s with %s: %w", chosen[i].name, b.title, err)
				}
				if round > 0 || chosen[i].once {
					t.add(b, m.figures)
				}
			}
			if chosen[i].once {
				break
			}
		}
	}
	return t, nil
}

// machine describes the machine, and the device of a directory.
func machine(ctx context.Context, dir string) (bench.Machine, error) {
	space, err := bench.OpenWorkspace(filepath.Join(dir, "machine"))
	if err != nil {
		return bench.Machine{}, err
	}
	m, err := bench.ThisMachine(ctx, space)
	return m, errors.Join(err, space.Close(false))
}

// brokers returns the brokers to compare, the one first that the others are compared with.
func (s *settings) brokers(ctx context.Context, dir string) ([]*broker, error) {
	program := filepath.Join(dir, "oncelog")
	s.progress("build oncelog")
	if err := build(ctx, s.source, program); err != nil {
		return nil, err
	}
	all := []*broker{
		{name: "os", title: "oncelog", command: serveOncelog(program, "os")},
		{name: "fsync", title: "flushed", command: serveOncelog(program, "fsync")},
		{name: "kafka", title: "Kafka", command: s.serveKafka},
		{name: "kfake", title: "kfake", command: serveSelf, forgets: true},
	}
	var kept []*broker
	for _, b := range all {
		if !contains(s.without, b.name) {
			b.dir = filepath.Join(dir, b.name)
			kept = append(kept, b)
		}
	}
	return kept, nil
}
