package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/oncelog/oncelog/bench"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/reference"
)

// stopMax is the time that a program gets to stop its brokers and to remove its files.
const stopMax = 3 * time.Minute

// measure runs the steps of a benchmark. It stops one that takes much longer than expected.
func (p *publisher) measure(ctx context.Context, b *reference.Benchmark) (*measurement, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*estimate(*b)+2*time.Minute)
	defer cancel()
	m, runs := &measurement{}, 0
	for _, step := range b.Steps {
		fmt.Fprintf(p.out, "%s   %s\n", time.Now().Format(time.TimeOnly), step.Commands[0])
		for round := range max(step.Rounds, 1) {
			for i := range step.Commands {
				if round%2 == 1 { // No command always follows the same one.
					i = len(step.Commands) - 1 - i
				}
				runs++
				r, err := p.runCommand(ctx, p.arguments(b, step.Commands[i]), fmt.Sprintf("%s-%d", b.Name, runs))
				if err != nil {
					return nil, fmt.Errorf("%s: %w", step.Commands[i], err)
				}
				m.addReport(&step, i, r)
			}
		}
	}
	return m, nil
}

// arguments returns the words of a command of a benchmark, with the flags that all its commands get.
func (p *publisher) arguments(b *reference.Benchmark, command string) []string {
	words := strings.Fields(command)
	if !b.Modelled {
		words = append(words, "--dir", p.dir)
	}
	return append(words, "-o", "json")
}

// runCommand runs a command and returns its report. It leaves the report in the file NAME.json, and
// the command's progress and errors in NAME.log.
func (p *publisher) runCommand(ctx context.Context, command []string, name string) (*bench.Report, error) {
	programs, err := filepath.Abs(p.programs)
	if err != nil {
		return nil, err
	}
	name = filepath.Join(p.programs, name)
	log, err := os.Create(name + ".log")
	if err != nil {
		return nil, err
	}
	path := "PATH=" + programs + string(os.PathListSeparator) + os.Getenv("PATH")
	arguments := append([]string{path}, command...)
	c := exec.CommandContext(ctx, "env", arguments...) // A command may begin with variables.
	c.Stderr, c.WaitDelay = log, stopMax
	c.Cancel = func() error { return c.Process.Signal(syscall.SIGTERM) }
	report, err := c.Output()
	if err = errors.Join(err, ctx.Err(), log.Close(), os.WriteFile(name+".json", report, 0o644)); err != nil {
		return nil, fmt.Errorf("%w; see %s", err, log.Name())
	}
	return bench.ReadReport(bytes.NewReader(report))
}
