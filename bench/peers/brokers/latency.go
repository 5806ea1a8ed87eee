package main

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/oncelog/oncelog/bench"
	"github.com/oncelog/oncelog/internal/measure/workload"
)

// latency measures the time from when a record is due to be sent until a consumer has it. Records
// are due at a fixed rate, whatever the broker does.
func (m *measurement) latency(ctx context.Context) error {
	all, err := m.prepare(ctx, 1, noOptions)
	defer closeAll(all)
	if err != nil {
		return err
	}
	spec := workload.Spec{Topics: 1, Partitions: partitions, Producers: 1, Groups: 1, Consumers: 1, Rate: float64(m.rate),
		Sizes: []workload.Size{{Bytes: recordBytes, Weight: 1}}}
	result, err := m.runWorkload(ctx, spec, &workload.Broker{Topic: m.topic, Starts: make([]int64, partitions)})
	if err != nil {
		return err
	}
	return m.addLatencies(fmt.Sprintf("end to end at %d/s", m.rate), &result.Test.Received, 50, 99, 99.9)
}

// steady measures the end-to-end latency of the workload in steady.yaml.
func (m *measurement) steady(ctx context.Context) error {
	result, err := m.runFile(ctx, "steady.yaml", func(*workload.Spec) {})
	if err != nil {
		return err
	}
	return m.addLatencies("steady load, end to end", &result.Test.Received, 50, 99)
}

// catchUp measures the same while the group of backlog.yaml catches up. Short rounds and warm-ups have a smaller backlog.
func (m *measurement) catchUp(ctx context.Context) error {
	result, err := m.runFile(ctx, "backlog.yaml", func(s *workload.Spec) {
		const backlogMin = 16 << 20
		s.Groups++
		s.LiveGroups = 1
		s.Backlog = min(s.Backlog, max(int64(10*m.length.Seconds()*s.Rate)*recordBytes, backlogMin))
		if m.warms {
			s.Backlog = backlogMin
		}
	})
	if err != nil {
		return err
	}
	return m.addLatencies("steady load beside a catch-up, end to end", &result.Drain.Received, 50, 99)
}

// runFile runs one of the project's workload files with a change.
func (m *measurement) runFile(ctx context.Context, name string, change func(*workload.Spec)) (*workload.Result, error) {
	spec, err := workload.ReadFile(filepath.Join(m.source, "bench", "workloads", name))
	if err != nil {
		return nil, err
	}
	spec.Warmup = m.length / 4
	change(&spec)
	if err := m.prepareRound(spec.Backlog); err != nil {
		return nil, err
	}
	return m.runWorkload(ctx, spec, &workload.Broker{Linger: time.Millisecond, Replicas: len(m.broker.nodes)})
}

// runWorkload runs a workload for the length of a round. It gives the target its clients.
func (m *measurement) runWorkload(ctx context.Context, spec workload.Spec, target *workload.Broker) (_ *workload.Result, err error) {
	target.Client = func(more ...kgo.Opt) (*kgo.Client, error) {
		return m.broker.client(append(more, kgo.ProducerBatchCompression(kgo.NoCompression()))...)
	}
	if target.Admin, err = target.Client(); err != nil {
		return nil, err
	}
	defer target.Admin.Close()
	spec.Length = m.length
	results, err := workload.Run(ctx, target, []workload.Spec{spec}, workload.Options{Timeout: startMax})
	return &results[0], err
}

// addLatencies adds percentiles of the time from when the records were due.
func (m *measurement) addLatencies(what string, f *workload.Figures, percents ...float64) error {
	if f.Records == 0 {
		return fmt.Errorf("%s: no record arrived in that time, so raise -time", what)
	}
	for _, percent := range percents {
		latency := time.Duration(f.Latency[workload.FromDue].ValueAtPercentile(percent))
		m.add(fmt.Sprintf("%s, p%v", what, percent), latency.Seconds(), bench.MetricSeconds)
	}
	return nil
}
