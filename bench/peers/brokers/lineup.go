package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
)

// role says how a broker is compared with the others.
type role int

const (
	measured role = iota // the oncelog under test
	baseline             // another build of oncelog
	rival                // another program
)

// tunedKafka has the settings that an operator would change for these workloads. By default, Kafka
// makes a transaction wait 20 ms for the markers of the one before, and its socket buffers of
// 100 KiB turn off the kernel's own sizing.
const tunedKafka = `add.partitions.to.txn.retry.backoff.ms=1
socket.send.buffer.bytes=-1
socket.receive.buffer.bytes=-1
replica.socket.receive.buffer.bytes=-1
`

// syncedKafka also flushes before it acknowledges, like oncelog with fsync durability.
const syncedKafka = tunedKafka + "log.flush.interval.messages=1\n"

// brokerNames are the names that -without accepts. The name "kafka" stands for all three Kafkas.
var brokerNames = []string{"fsync", "os", "tuned", "synced", "default", "kafka", "kfake", "bare"}

// lineup returns the brokers to compare, with oncelog's default mode first.
func (s *settings) lineup(program string) []*broker {
	var all []*broker
	add := func(title, program string, r role) {
		if s.cluster { // A cluster has only one durability mode.
			all = append(all, &broker{name: "oncelog", title: title, role: r, flushes: true, command: serveOncelog(program, "fsync")})
			return
		}
		for _, mode := range []string{"fsync", "os"} {
			all = append(all, &broker{name: mode, title: title + " " + mode, role: r, flushes: mode == "fsync", command: serveOncelog(program, mode)})
		}
	}
	add("oncelog", program, measured)
	if s.baseline != "" {
		add("baseline", s.baseline, baseline)
	}
	if !slices.Contains(s.without, "kafka") {
		all = append(all,
			&broker{name: "tuned", title: "tuned Kafka", role: rival, compiles: true, command: s.serveKafka(tunedKafka)},
			&broker{name: "synced", title: "synced Kafka", role: rival, compiles: true, flushes: true, command: s.serveKafka(syncedKafka)},
			&broker{name: "default", title: "default Kafka", role: rival, compiles: true, command: s.serveKafka("")})
	}
	if s.cluster {
		all = append(all,
			&broker{name: "bare", title: "bare fsync", role: rival, flushes: true, writeOnly: true, only: bareClusterWorks, command: serveSelf(bareFsyncArgument)})
	} else {
		all = append(all,
			&broker{name: "kfake", title: "kfake", role: rival, forgets: true, except: []string{tlsWork, coldWork, javaWork}, command: serveSelf(kfakeArgument)},
			&broker{name: "bare", title: "bare fsync", role: rival, flushes: true, writeOnly: true, only: bareWorks, command: serveSelf(bareFsyncArgument)},
			&broker{name: "bare", title: "bare cache", role: rival, only: bareCacheWorks, command: serveSelf(bareCacheArgument)},
			&broker{name: "bare", title: "bare ring", role: rival, flushes: true, writeOnly: true, only: bareRingWorks, command: serveSelf(bareRingArgument)})
	}
	return slices.DeleteFunc(all, func(b *broker) bool { return slices.Contains(s.without, b.name) })
}

// checkLineup returns what is wrong with the choice of brokers.
func (s *settings) checkLineup() error {
	for _, name := range s.without {
		if !slices.Contains(brokerNames, name) {
			return fmt.Errorf("-without %q: want some of %s", name, strings.Join(brokerNames, ","))
		}
	}
	if all := s.lineup(""); len(all) == 0 || all[0].role != measured {
		return errors.New("-without leaves no oncelog to measure: keep fsync or os")
	}
	return nil
}

// brokers builds oncelog if necessary, and gives each broker its directories and ports.
func (s *settings) brokers(ctx context.Context, dir string) ([]*broker, error) {
	program := s.program
	if program == "" {
		program = filepath.Join(dir, "bin", "oncelog")
		s.progress("build oncelog")
		if err := build(ctx, s.source, program); err != nil {
			return nil, err
		}
	}
	nodes := 1
	if s.cluster {
		nodes = 3
	}
	all := s.lineup(program)
	for _, b := range all {
		if err := b.place(filepath.Join(dir, strings.ReplaceAll(b.title, " ", "-")), nodes); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// takesPartIn reports whether the broker can run a workload.
func (b *broker) takesPartIn(w work) bool {
	return (b.only == nil || slices.Contains(b.only, w.name)) && !slices.Contains(b.except, w.name)
}

// comparesWith reports whether a ratio of the two brokers is fair to the other one. An oncelog that
// flushes may be compared with a program that does not, but not the other way round.
func (b *broker) comparesWith(other *broker) bool {
	switch {
	case b.role != measured || other.role == measured:
		return false
	case other.role == baseline || other.forgets:
		return b.flushes == other.flushes
	}
	return b.flushes || !other.flushes
}
