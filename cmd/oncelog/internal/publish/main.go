// Command publish runs the benchmarks that bench/results.json lists, and writes their values into
// the tables of that file. "make bench-publish" builds the programs and runs it. With -print, it only prints the
// tables that the file has, as "make bench-tables" does.
//
// A benchmark's tables are written as soon as it has finished. A benchmark that fails leaves its
// tables unchanged, and the next one runs.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/oncelog/oncelog/bench"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/reference"
)

// publisher has the settings of a run.
type publisher struct {
	results  string // the file to update
	programs string // the directory of the programs, which also gets their output
	dir      string // for the data
	only     []string
	limit    time.Duration // for all benchmarks; 0 sets no limit
	version  string
	machine  func(ctx context.Context, dir string) (bench.Machine, error)
	out      io.Writer
}

func main() {
	p := publisher{out: os.Stdout, machine: thisMachine}
	flag.StringVar(&p.results, "results", "bench/results.json", "the file with the benchmarks and their tables")
	flag.StringVar(&p.programs, "programs", "bin/bench", "the directory of the programs, which also gets their output")
	flag.StringVar(&p.dir, "dir", ".", "a directory on the disk to measure")
	only := flag.String("only", "", "names of the benchmarks to run, separated by commas (default all)")
	minutes := flag.Uint("minutes", 0, "skip the benchmarks that are not expected to end within this time")
	printOnly := flag.Bool("print", false, "print the saved tables of the benchmarks, and run none")
	flag.Parse()
	p.only = strings.FieldsFunc(*only, func(r rune) bool { return r == ',' })
	p.limit = time.Duration(*minutes) * time.Minute
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	job := p.runCheckedOut
	if *printOnly {
		job = p.printTables
	}
	if err := job(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "publish:", err)
		os.Exit(1)
	}
}

// runCheckedOut runs the benchmarks, and publishes their values as those of the current commit.
func (p *publisher) runCheckedOut(ctx context.Context) (err error) {
	if p.version, err = checkedOutVersion(ctx); err != nil {
		return err
	}
	return p.run(ctx)
}

// printTables prints the tables of the chosen benchmarks, or all tables if none is chosen.
func (p *publisher) printTables(context.Context) error {
	if _, err := p.choose(); err != nil {
		return err
	}
	r, err := p.load()
	if err != nil {
		return err
	}
	for i := range r.Tables {
		t := &r.Tables[i]
		chosen := len(p.only) == 0 || slices.Contains(p.only, t.Benchmark)
		if chosen {
			fmt.Fprint(p.out, r.Section(t))
		}
	}
	return nil
}

// checkedOutVersion describes the commit from which the programs were built.
func checkedOutVersion(ctx context.Context) (string, error) {
	commit, err := exec.CommandContext(ctx, "git", "rev-parse", "--short=8", "HEAD").Output()
	if err != nil {
		return "", fmt.Errorf("find the commit of this checkout: %w", err)
	}
	version := "commit " + strings.TrimSpace(string(commit))
	changes, err := exec.CommandContext(ctx, "git", "status", "--porcelain", "--", "*.go", "*go.mod").Output()
	if len(changes) > 0 {
		version += ", with uncommitted changes"
	}
	return version, err
}

// run measures and publishes the chosen benchmarks, and returns the errors of all of them.
func (p *publisher) run(ctx context.Context) error {
	chosen, err := p.choose()
	if err != nil {
		return err
	}
	var failures []error
	began := time.Now()
	for i := 0; i < len(chosen) && ctx.Err() == nil; i++ {
		b, started := &chosen[i], time.Now()
		expected := estimate(*b)
		if p.limit > 0 && started.Sub(began)+expected > p.limit {
			fmt.Fprintf(p.out, "%s: skipped, because it takes about %v\n", b.Name, expected)
			continue
		}
		fmt.Fprintf(p.out, "%s %s: about %v, and %v for the rest\n",
			started.Format(time.TimeOnly), b.Name, expected, estimate(chosen[i+1:]...))
		measured, err := p.measure(ctx, b)
		if err == nil {
			err = p.save(b, measured)
		}
		if err != nil {
			fmt.Fprintf(p.out, "%s: FAILED: %v\n", b.Name, err)
			failures = append(failures, fmt.Errorf("%s failed, so its tables are unchanged", b.Name))
		}
		fmt.Fprintf(p.out, "%s: took %v\n\n", b.Name, time.Since(started).Round(time.Second))
	}
	return errors.Join(append(failures, ctx.Err())...)
}

// estimate returns how long benchmarks take together.
func estimate(benchmarks ...reference.Benchmark) (total time.Duration) {
	for _, b := range benchmarks {
		total += time.Duration(b.Seconds) * time.Second
	}
	return total
}

// choose returns the benchmarks to run, with their next steps, in the order in which they were named.
func (p *publisher) choose() (chosen []reference.Benchmark, err error) {
	r, err := p.load()
	if err != nil {
		return nil, err
	}
	for i := range r.Benchmarks {
		r.Revise(&r.Benchmarks[i])
	}
	if len(p.only) == 0 {
		return r.Benchmarks, nil
	}
	var names []string
	for _, b := range r.Benchmarks {
		names = append(names, b.Name)
	}
	for _, name := range p.only {
		i := slices.Index(names, name)
		if i < 0 {
			return nil, fmt.Errorf("there is no benchmark %q: want some of %s", name, strings.Join(names, ","))
		}
		chosen = append(chosen, r.Benchmarks[i])
	}
	return chosen, nil
}

func (p *publisher) load() (*reference.Results, error) {
	text, err := os.ReadFile(p.results)
	if err != nil {
		return nil, err
	}
	r, err := reference.ReadResults(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", p.results, err)
	}
	return r, nil
}

// save writes and prints the tables of a benchmark. It reads the file again, so that edits made
// during the benchmark are kept.
func (p *publisher) save(b *reference.Benchmark, m *measurement) error {
	r, err := p.load()
	if err != nil {
		return err
	}
	saved := r.Benchmark(b.Name)
	if saved == nil {
		return fmt.Errorf("%s no longer has the benchmark %q", p.results, b.Name)
	}
	r.Revise(saved)
	saved.Version = p.version
	saved.Hardware = fmt.Sprintf("%s, %d cores and %s", m.machine.Processor(), m.machine.Cores, m.machine.FileSystem)
	saved.FlushMillis = round(m.machine.FlushP50 / 1e3)
	for i := range r.Tables {
		if t := &r.Tables[i]; t.Benchmark == b.Name {
			m.fill(t)
			fmt.Fprintf(p.out, "\n%s\n%s", t.Title, t.Markdown())
		}
	}
	text, err := r.Encode()
	if err != nil {
		return err
	}
	if err := os.WriteFile(p.results+".tmp", text, 0o644); err != nil {
		return err
	}
	return os.Rename(p.results+".tmp", p.results)
}
