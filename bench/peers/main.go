// Command peers measures oncelog and the logs that a Go program could use instead: the same
// work, on the same file system, in turn.
//
//	go run . -dir /mnt/nvme
//	go run . -only flush -rounds 9 -time 2s
//	go run . -about
//
// Each runs in a process of its own, so that none pays for the memory, the goroutines or the
// garbage of another. In each round they take turns. A figure is the median of the rounds,
// and a ratio the median of the ratios of each round.
//
// Peers are set up as their documentation says that they are fastest, with the durability that
// the work asks for; -about lists how, and what an append without a flush survives. They store
// the bytes as they are. oncelog makes a record batch of them, and checks and deduplicates it.
//
// Without a flush, Pebble's appends return before they are written, and the writing can fall far
// behind. Its ratios therefore count the appends that had reached the kernel when the round ended,
// which are those that survive a crash of the process. Its raw rate is shown beside that.
//
// The command is a module of its own, so that the library does not depend on its peers.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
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

const usage = `Measure oncelog beside the logs that a Go program could use instead.

  go run . -dir /mnt/nvme
  go run . -only flush,open -peers pebble,etcd
  go run . -about

`

// settings are the flags.
type settings struct {
	dir, format string
	save, html  string // files to write too; "": none
	load        string // results to show; "": measure
	only, peers []string
	rounds      int
	length      time.Duration
	progress    func(string) // nil: none
}

func main() {
	if len(os.Args) > 1 && os.Args[1] == childArgument {
		if err := serve(os.Stdin, os.Stdout); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	s := settings{}
	flag.StringVar(&s.dir, "dir", ".", "where to make the directory oncelog-bench: on the file system to measure")
	flag.StringVar(&s.format, "o", "text", "format: text, markdown (a table with the best of the others), json (for oncelog bench compare) or go (for benchstat)")
	flag.StringVar(&s.save, "save", "", "also write the results to this file, for the flag --peers of oncelog bench")
	flag.StringVar(&s.load, "load", "", "show the results that -save wrote to this file, and measure nothing")
	flag.StringVar(&s.html, "html", "", "also write the results to this file, as a web page")
	only := flag.String("only", "", "work to measure, of "+strings.Join(workNames(), ",")+"; or how several of them begin")
	names := flag.String("peers", "", "what to measure beside oncelog, of "+strings.Join(peerNames()[1:], ","))
	flag.IntVar(&s.rounds, "rounds", 5, "rounds of each")
	flag.DurationVar(&s.length, "time", 300*time.Millisecond, "length of a round")
	about := flag.Bool("about", false, "say how each is set up, and measure nothing")
	flag.Usage = func() {
		fmt.Fprint(flag.CommandLine.Output(), usage)
		flag.PrintDefaults()
	}
	flag.Parse()
	if *about {
		writeAbout(os.Stdout)
		return
	}
	s.only, s.peers = report.Split(*only), report.Split(*names)
	s.progress = report.ShowProgress
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, &s); err != nil {
		fmt.Fprintln(os.Stderr, "peers:", err)
		os.Exit(1)
	}
}

// show shows what is being done.
func (s *settings) show(text string) {
	if s.progress != nil {
		s.progress(text)
	}
}

// validate returns what is wrong with the flags.
func (s *settings) validate() error {
	if s.rounds < 1 || s.length <= 0 {
		return fmt.Errorf("%d rounds of %v: give at least one round, and some time", s.rounds, s.length)
	}
	if !slices.Contains([]string{"text", "markdown", "json", "go"}, s.format) {
		return fmt.Errorf("format %q is unknown: want text, markdown, json or go", s.format)
	}
	for _, name := range s.peers {
		if !slices.Contains(peerNames()[1:], name) {
			return fmt.Errorf("no peer %q: want some of %s", name, strings.Join(peerNames()[1:], ","))
		}
	}
	for _, name := range s.only {
		if !slices.ContainsFunc(works, func(w work) bool { return strings.HasPrefix(w.Name, name) }) {
			return fmt.Errorf("no work %q: want some of %s", name, strings.Join(workNames(), ","))
		}
	}
	if s.format == "text" && slices.Equal(s.peers, []string{"bare"}) && !slices.ContainsFunc(s.selected(), func(w work) bool { return w.Bare }) {
		return errors.New("-peers bare: the table compares this work with other logs, so name one too")
	}
	return nil
}

func (s *settings) selected() (found []work) {
	for _, w := range works {
		if len(s.only) == 0 || slices.ContainsFunc(s.only, func(name string) bool { return strings.HasPrefix(w.Name, name) }) {
			found = append(found, w)
		}
	}
	return found
}

// run measures and prints.
func run(ctx context.Context, s *settings) (err error) {
	if err := s.validate(); err != nil {
		return err
	}
	if s.load != "" {
		r, err := report.Load(s.load)
		if err != nil {
			return err
		}
		return s.write(r)
	}
	space, err := bench.OpenWorkspace(filepath.Join(s.dir, "oncelog-bench"))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, space.Close(false)) }()
	if err := space.Check(diskMost); err != nil {
		return err
	}
	r := &bench.Report{Started: time.Now(), Profile: "peers"}
	if r.Machine, err = bench.ThisMachine(ctx, space); err != nil {
		return err
	}
	chosen := s.selected()
	fmt.Fprintf(os.Stderr, "%d kinds of work, about %v\n", len(chosen), s.estimate(chosen).Round(time.Second))
	for i := range chosen {
		if err = measure(ctx, s, &chosen[i], space.Dir(), r); err != nil {
			break
		}
	}
	s.show("")
	r.Interrupted = ctx.Err() != nil
	if len(r.Results) == 0 {
		return err
	}
	return errors.Join(err, s.write(r))
}

// write prints the report, and writes the files that are requested.
func (s *settings) write(r *bench.Report) error {
	text := map[string]func(io.Writer) error{
		"json": r.WriteJSON, "go": r.WriteGo, "text": func(w io.Writer) error { return writeTables(w, r) },
		"markdown": func(w io.Writer) error { return writeMarkdown(w, r) },
	}
	return errors.Join(text[s.format](os.Stdout), report.Save(&bench.Page{Report: r}, s.save, s.html))
}

// estimate returns how long the work takes, approximately.
func (s *settings) estimate(chosen []work) time.Duration {
	total := time.Duration(0)
	for i := range chosen {
		sides := 0
		for _, p := range peers {
			if s.wants(&p, &chosen[i]) {
				sides++
			}
		}
		total += time.Duration(sides*(s.rounds+1)) * (chosen[i].length(s) + 100*time.Millisecond)
	}
	return total
}
