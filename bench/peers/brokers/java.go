package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/oncelog/oncelog/bench"
	"github.com/oncelog/oncelog/internal/measure/events"
	"github.com/oncelog/oncelog/internal/measure/loadgen"
)

// javaWorks run only if -only names them. They run first, because the workload "start" leaves Kafka cold.
var javaWorks = []work{{javaWork, false, (*measurement).javaDefaults}}

const (
	producedJava = "produced by the Java client with its defaults, MB/s"

	javaWarmBytes = 4 * roundBytes // end the warm-up of the client, so that a round needs limited room
	javaPoll      = 50 * time.Millisecond
)

// javaProducer is Kafka's tool ProducerPerformance, which sends until it is killed. The tool's own result
// includes its warm-up, so the growth of the topic is measured instead.
type javaProducer struct {
	node
	topic    string
	observer *kgo.Client
}

// javaDefaults measures Kafka's Java producer, which is told only the address and the topic.
func (m *measurement) javaDefaults(ctx context.Context) (err error) {
	all, err := m.prepare(ctx, 1, noOptions)
	defer closeAll(all)
	if err != nil {
		return err
	}
	payloads := filepath.Join(m.dir, "events.txt")
	if err := os.WriteFile(payloads, bytes.Join(events.Values(distinctEvents, recordBytes), []byte("\n")), 0o644); err != nil {
		return err
	}
	p := &javaProducer{topic: m.topic, observer: all[0]}
	tool := m.java(ctx, "org.apache.kafka.tools.ProducerPerformance", "--topic", m.topic, "--payload-file", payloads,
		"--num-records", "10000000", "--throughput", "-1", "--producer-props", "bootstrap.servers="+m.broker.nodes[0].address)
	if err := p.start(tool); err != nil {
		return fmt.Errorf("start the Java producer: %w", err)
	}
	defer func() { err = errors.Join(err, p.end(syscall.SIGKILL)) }()
	if err := p.warmUp(ctx, m.warm); err != nil {
		return err
	}
	// The client pauses while the records of its warm-up are written to the disk.
	if err := errors.Join(tool.Process.Signal(syscall.SIGSTOP), m.prepareProducing(roundBytes, 1), tool.Process.Signal(syscall.SIGCONT)); err != nil {
		return err
	}
	usedBefore, _, err := m.broker.usage()
	if err != nil {
		return err
	}
	began := time.Now()
	size, err := p.watch(ctx, m.length)
	if err != nil {
		return err
	}
	m.add(producedJava, float64(size)/1e6/time.Since(began).Seconds(), bench.MetricMBps)
	m.noteProduced(size)
	used, _, err := m.broker.usage()
	m.add("  processor time for a GiB from the Java client", (used-usedBefore).Seconds()*(1<<30)/float64(size), bench.MetricSeconds)
	return err
}

// warmUp waits for the first records, and then at most so long for a second in which the JVM compiles little.
func (p *javaProducer) warmUp(ctx context.Context, most time.Duration) error {
	total, err := p.watch(ctx, 0)
	if err != nil {
		return err
	}
	jvm := broker{nodes: []*node{&p.node}}
	var usedBefore, compiledBefore time.Duration
	for began := time.Now(); time.Since(began) < most && total < javaWarmBytes; {
		size, err := p.watch(ctx, time.Second)
		if err != nil {
			return err
		}
		compiled := jvm.compileTime()
		used, _, err := p.usage()
		if err != nil || 100*(compiled-compiledBefore) <= warmPercent*(used-usedBefore) {
			return err
		}
		total, usedBefore, compiledBefore = total+size, used, compiled
	}
	return nil
}

// watch returns the bytes by which the topic grows. It waits until there are some and the time is over, or until
// there are roundBytes.
func (p *javaProducer) watch(ctx context.Context, length time.Duration) (size int64, err error) {
	ctx, cancel := context.WithTimeout(ctx, length+startMax)
	defer cancel()
	leader := p.observer.SeedBrokers()[0]
	before, err := loadgen.CountRecords(ctx, leader, p.topic, partitions)
	if err != nil {
		return 0, err
	}
	for began := time.Now(); size == 0 || size < roundBytes && time.Since(began) < length; {
		select {
		case err := <-p.ended:
			p.process = nil
			return 0, errors.Join(fmt.Errorf("the Java producer has ended:\n%s", p.output.Bytes()), err)
		case <-time.After(javaPoll):
		}
		records, err := loadgen.CountRecords(ctx, leader, p.topic, partitions)
		if err != nil {
			return 0, fmt.Errorf("count the records of the Java producer: %w", err)
		}
		size = (records - before) * recordBytes
	}
	return size, nil
}
