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
	machine, err := p.machine(ctx, p.dir)
	if err != nil {
		return nil, err
	}
	m, runs := &measurement{machine: machine, figures: map[string]*figure{}}, 0
	for _, step := range b.Steps {
		fmt.Fprintf(p.out, "%s   %s\n", time.Now().Format(time.TimeOnly), step.Commands[0])
		for round := range max(step.Rounds, 1) {
			for i := range step.Commands {
				if round%2 == 1 { // No command always follows the same one.
					i = len(step.Commands) - 1 - i
				}
				runs++
				r, err := p.runCommand(ctx, step.Commands[i], fmt.Sprintf("%s-%d", b.Name, runs))
				if err != nil {
					return nil, fmt.Errorf("%s: %w", step.Commands[i], err)
				}
				m.addReport(&step, i, r)
			}
		}
	}
	return m, nil
}

// thisMachine describes the machine, and the disk of a directory.
func thisMachine(ctx context.Context, dir string) (bench.Machine, error) {
	space, err := bench.OpenWorkspace(filepath.Join(dir, "oncelog-bench"))
	if err != nil {
		return bench.Machine{}, err
	}
	m, err := bench.ThisMachine(ctx, space)
	return m, errors.Join(err, space.Close(false))
}

// commandLine returns the words of a command, with those that make it measure the disk of a directory.
func commandLine(command, dir string) []string {
	words := strings.Fields(command)
	for i, word := range words { // The page shows the command as a shell needs it.
		words[i] = strings.Trim(word, "'")
	}
	if isGoBenchmark(command) {
		return append([]string{"TMPDIR=" + dir}, words...)
	}
	return append(words, "--dir", dir, "-o", "json")
}

// runCommand runs a command and returns its report. It leaves the report in the file NAME.out, and
// the command's progress and errors in NAME.log.
func (p *publisher) runCommand(ctx context.Context, command, name string) (_ *bench.Report, err error) {
	programs, err := filepath.Abs(p.programs)
	if err != nil {
		return nil, err
	}
	dir, err := filepath.Abs(p.dir)
	if err != nil {
		return nil, err
	}
	if isGoBenchmark(command) { // Go ignores a go.mod in the directory for temporary files, which may be the checkout.
		if dir, err = os.MkdirTemp(dir, "oncelog-bench-"); err != nil {
			return nil, err
		}
		defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	}
	name = filepath.Join(p.programs, name)
	log, err := os.Create(name + ".log")
	if err != nil {
		return nil, err
	}
	path := "PATH=" + programs + string(os.PathListSeparator) + os.Getenv("PATH")
	arguments := append([]string{path}, commandLine(command, dir)...)
	c := exec.CommandContext(ctx, "env", arguments...) // A command may begin with variables.
	c.Stderr, c.WaitDelay = log, stopMax
	c.Cancel = func() error { return c.Process.Signal(syscall.SIGTERM) }
	report, err := c.Output()
	if err = errors.Join(err, ctx.Err(), log.Close(), os.WriteFile(name+".out", report, 0o644)); err != nil {
		return nil, fmt.Errorf("%w; see %s", err, log.Name())
	}
	if isGoBenchmark(command) {
		return readGoBenchmarks(string(report))
	}
	return bench.ReadReport(bytes.NewReader(report))
}
