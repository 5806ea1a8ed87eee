package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/bench"
	"github.com/oncelog/oncelog/internal/measure/changelog"
)

const (
	cleanerBackoff   = "5" // ms between two looks of a cleaner for work; the default is 15 s
	compactionRounds = 3   // at most, because each takes a minute or more
	cleaningMax      = 20 * time.Minute
)

// changelogTopic is a topic with a changelog in its only partition.
type changelogTopic struct {
	name          string
	records, keys int
	codec         batch.Codec
	warmUp        bool
	end, size     int64
}

// changelogTopics returns the topics of a round. Java compiles Kafka's cleaner during the first two.
func changelogTopics(records int) (all []*changelogTopic) {
	codecs := []batch.Codec{batch.CodecNone, batch.CodecLZ4}
	for _, codec := range codecs {
		all = append(all, &changelogTopic{records: records / 5, keys: records / 20, codec: codec, warmUp: true})
	}
	for _, keys := range []int{records / 100, records / 2} {
		for _, codec := range codecs {
			all = append(all, &changelogTopic{records: records, keys: keys, codec: codec})
		}
	}
	for i, t := range all {
		t.name = fmt.Sprint("changelog-", i)
	}
	return all
}

// compaction measures the cleaner of the tuned Kafka, or of oncelog with os durability. Another process of the same
// program does that, whose cleaner looks for work more often.
func (m *measurement) compaction(ctx context.Context) error {
	if m.records < 100 {
		return fmt.Errorf("-records %d: want 100 or more", m.records)
	}
	b := &broker{name: m.broker.name, title: m.broker.title}
	data := "."
	switch b.name {
	case "tuned":
		b.command, data = m.serveKafka(tunedKafka+"log.cleaner.backoff.ms="+cleanerBackoff+"\n"), "data"
	case "os":
		b.command = func(ctx context.Context, b *broker, n *node) (*exec.Cmd, error) {
			c, err := m.broker.command(ctx, b, n)
			if err == nil {
				c.Env = append(os.Environ(), "KAFKA_LOG_CLEANER_BACKOFF_MS="+cleanerBackoff)
			}
			return c, err
		}
	default:
		return nil
	}
	if err := m.broker.stop(); err != nil {
		return err
	}
	dir := m.broker.nodes[0].dir + "-compaction"
	for range min(m.rounds, compactionRounds) {
		if err := b.place(dir, 1); err != nil {
			return err
		}
		err := m.compactionRound(ctx, b, filepath.Join(b.nodes[0].dir, data))
		if err = errors.Join(err, b.stop(), os.RemoveAll(b.nodes[0].dir)); err != nil {
			return err
		}
		b.nodes = nil
	}
	return m.broker.start(ctx)
}

// compactionRound lets a new broker create topics, fills them while it is stopped, so that all
// brokers get the same batches, and makes them compacted one after the other.
func (m *measurement) compactionRound(ctx context.Context, b *broker, data string) error {
	topics := changelogTopics(m.records)
	err := withClient(ctx, b, func(c *kgo.Client) error {
		for _, t := range topics {
			if err := (&measurement{settings: m.settings, broker: b, topic: t.name}).create(ctx, c, 1); err != nil {
				return err
			}
		}
		return nil
	})
	if err == nil {
		err = fill(ctx, data, topics)
	}
	if err != nil {
		return err
	}
	return withClient(ctx, b, func(c *kgo.Client) error {
		for _, t := range topics {
			m.progress(fmt.Sprintf("compaction with %s: %d records, %d keys, codec %v", b.title, t.records, t.keys, t.codec))
			if err := (&measurement{settings: m.settings, broker: b, topic: t.name}).awaitPartitions(ctx, c, 1); err != nil {
				return err
			}
			if err := bench.PrepareRound(data, t.size); err != nil {
				return err
			}
			took, err := t.clean(ctx, b, c, data)
			if err != nil {
				return fmt.Errorf("%s: %w", t.name, err)
			}
			if what := fmt.Sprintf("%d keys, codec %v", t.keys, t.codec); !t.warmUp {
				m.add("compacted, "+what+", MB/s", float64(t.size)/1e6/took.elapsed.Seconds(), bench.MetricMBps)
				m.add("  processor time for a GiB, "+what, took.processor.Seconds()*(1<<30)/float64(t.size), bench.MetricSeconds)
			}
		}
		return nil
	})
}

// withClient runs a broker for the time of a call.
func withClient(ctx context.Context, b *broker, do func(*kgo.Client) error) error {
	if err := b.start(ctx); err != nil {
		return err
	}
	c, err := b.client()
	if err != nil {
		return err
	}
	err = do(c)
	c.Close()
	return errors.Join(err, b.stop())
}

// fill appends the changelogs to the directory of a stopped broker.
func fill(ctx context.Context, data string, topics []*changelogTopic) (err error) {
	s, err := oncelog.Open(data, oncelog.Options{Durability: oncelog.DurabilityOS, Transactions: oncelog.TransactionOptions{ReadOnly: true}})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close(context.WithoutCancel(ctx))) }()
	for _, t := range topics {
		g := changelog.New(changelog.Measured(t.keys, t.codec))
		if t.end, t.size, err = g.Append(ctx, s, oncelog.TopicPartition{Topic: t.name}, t.records); err != nil {
			return err
		}
	}
	return nil
}

// clean makes the topic compacted, and waits until the cleaner has recorded its end.
func (t *changelogTopic) clean(ctx context.Context, b *broker, c *kgo.Client, data string) (took cost, err error) {
	ctx, cancel := context.WithTimeout(ctx, cleaningMax)
	defer cancel()
	request := kmsg.NewPtrIncrementalAlterConfigsRequest()
	request.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: t.name,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "cleanup.policy", Value: new("compact")}, {Name: "min.cleanable.dirty.ratio", Value: new("0")}}}}
	response, err := request.RequestWith(ctx, c)
	if err == nil {
		err = kerr.ErrorForCode(response.Resources[0].ErrorCode)
	}
	if err != nil {
		return took, err
	}
	begin := time.Now()
	before, _, err := b.usage()
	for ; err == nil; time.Sleep(2 * time.Millisecond) {
		var points []byte
		if points, err = os.ReadFile(filepath.Join(data, "cleaner-offset-checkpoint")); err == nil || errors.Is(err, fs.ErrNotExist) {
			err = ctx.Err()
		}
		if strings.Contains(string(points), fmt.Sprintf("\n%s 0 %d\n", t.name, t.end)) {
			after, _, err := b.usage()
			return cost{time.Since(begin), after - before}, err
		}
	}
	return took, err
}
