package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/oncelog/oncelog/bench"
)

const (
	metricPercent bench.Metric = "%"
	// warmPercent is the share of its processor time that a warm JVM spends on compiling, at most.
	warmPercent = 10
)

// warmUp runs the chosen workloads on each JVM in rotation, because they share much code. A workload
// leaves the rotation when the JVM has compiled it, and the others get its time.
func (s *settings) warmUp(ctx context.Context, t *table, chosen []work) error {
	for _, b := range t.brokers {
		cold := slices.DeleteFunc(slices.Clone(chosen), func(w work) bool { return w.once || !b.compiles })
		end := time.Now().Add(s.warm * time.Duration(len(b.nodes)*len(cold)))
		calm := map[string]int{} // consecutive rounds in which a workload needed little compiling
		for len(cold) > 0 && time.Now().Before(end) {
			w, which := cold[0], fmt.Sprintf("warm-up for up to %v", time.Until(end).Round(time.Second))
			figures, err := s.turn(ctx, b, &w, true, which)
			if err != nil {
				return err
			}
			if calm[w.name]++; slices.ContainsFunc(figures, isCold) {
				calm[w.name] = 0
			}
			if cold = cold[1:]; calm[w.name] < 2 {
				cold = append(cold, w)
			}
		}
	}
	return nil
}

// isCold reports whether a figure shows that a JVM is still compiling.
func isCold(f figure) bool { return f.metric == metricPercent && f.value > warmPercent }

// doOnJVM runs a round, and adds the share of the broker's processor time that its compilers have used.
func (m *measurement) doOnJVM(ctx context.Context, w *work) error {
	usedBefore, _, err := m.broker.usage()
	if err != nil {
		return err
	}
	compiledBefore := m.broker.compileTime()
	if err := m.do(ctx, w); err != nil {
		return err
	}
	compiled := max(m.broker.compileTime()-compiledBefore, 0) // The time of a thread that ends is lost.
	used, _, err := m.broker.usage()
	if err == nil {
		m.add("% of processor time for compiling, "+w.name, 100*float64(compiled)/float64(used-usedBefore), metricPercent)
	}
	return err
}

// compileTime returns the processor time of the compiler threads of the broker's JVMs.
func (b *broker) compileTime() (total time.Duration) {
	for _, n := range b.nodes {
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", n.process.Process.Pid)) // The pattern is valid.
		for _, name := range threads {
			if stat, err := os.ReadFile(name); err == nil { // Otherwise, the thread has ended.
				total += compilerThreadTime(string(stat))
			}
		}
	}
	return total
}

// compilerThreadTime returns the processor time in the stat file of a thread (see proc(5)), or 0 if
// that is not a compiler of a JVM.
func compilerThreadTime(stat string) (total time.Duration) {
	const userField, tick = 11, 10 * time.Millisecond // The system time follows the user time.
	_, rest, _ := strings.Cut(stat, " CompilerThre) ")
	fields := strings.Fields(rest)
	if len(fields) < userField+2 {
		return 0
	}
	for _, field := range fields[userField : userField+2] {
		ticks, _ := strconv.Atoi(field) // The kernel writes a number.
		total += time.Duration(ticks) * tick
	}
	return total
}
