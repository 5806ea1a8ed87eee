package clusterchaos

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

var topicNames = slices.Sorted(maps.Keys(topics))

func newClient(more ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(more, kgo.SeedBrokers(servers(nodes...)...), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.MetadataMinAge(250*time.Millisecond), kgo.RetryBackoffFn(func(int) time.Duration { return 100 * time.Millisecond }))...)
	if err != nil {
		panic(err) // the options are wrong
	}
	return client
}

func newConsumer(more ...kgo.Opt) *kgo.Client {
	return newClient(append(more, kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords(),
		kgo.ConsumeStartOffset(kgo.NewOffset().AtStart()), kgo.ConsumeResetOffset(kgo.NoResetOffset()))...)
}

func (r *run) createTopics() {
	for topic, width := range topics {
		if topic == callsTopic || topic == wideTopic { // faults damage their closed segments
			r.createTopic(topic, width, "segment.ms=5000")
		} else {
			r.createTopic(topic, width)
		}
	}
	r.createTopic(tableTopic, 1, "segment.ms=2000", "cleanup.policy=compact", "min.cleanable.dirty.ratio=0.01")
}

// createTopic creates a topic with some configurations, each as NAME=VALUE.
func (r *run) createTopic(topic string, width int, more ...string) {
	client, configs := newClient(), map[string]*string{}
	defer client.Close()
	// A leader whose clock is behind must accept the times of the clients.
	for _, config := range append(more, "retention.ms=604800000", "message.timestamp.after.max.ms=9223372036854775807") {
		name, value, _ := strings.Cut(config, "=")
		configs[name] = &value
	}
	if _, err := kadm.NewClient(client).CreateTopic(r.ctx, int32(width), int16(len(nodes)), configs, topic); !errors.Is(err, kerr.TopicAlreadyExists) {
		r.must(err)
	}
}

// feed writes the first topic of the chain with an idempotent producer until working ends. No record
// may fail.
func (r *run) feed(working context.Context) {
	client := newClient(kgo.DefaultProduceTopic(chain[0].topic))
	defer client.Close()
	var sent []*kgo.Record
	var answers sync.WaitGroup
	for ; working.Err() == nil; time.Sleep(50 * time.Millisecond) {
		for range 4 * chainWidth {
			one := &kgo.Record{Partition: int32(len(sent) % chainWidth), Value: []byte(strconv.Itoa(len(sent)))}
			sent = append(sent, one)
			r.sent.Add(1)
			answers.Add(1)
			client.Produce(r.ctx, one, func(_ *kgo.Record, err error) {
				defer answers.Done()
				if err != nil {
					r.fail(fmt.Errorf("produce record %s: %w", one.Value, err))
				}
			})
		}
	}
	ctx, cancel := context.WithTimeout(r.ctx, patience)
	defer cancel()
	if err := client.Flush(ctx); err != nil {
		r.fail(fmt.Errorf("flush the records of the chain: %w", err))
		return
	}
	answers.Wait()
	for _, one := range sent {
		r.fed = append(r.fed, one.Offset)
	}
}

// transact writes wide transactions, and aborts every fifth. After an error it takes a new client. The
// last transaction is committed, so that none stays ongoing.
func (r *run) transact(working context.Context) {
	open := func() *kgo.Client {
		return newClient(kgo.TransactionalID(wideTopic), kgo.DefaultProduceTopic(wideTopic))
	}
	client := open()
	defer func() { client.Close() }()
	for last := unknown; r.ctx.Err() == nil && (working.Err() == nil || last != done); time.Sleep(50 * time.Millisecond) {
		var err error
		last, err = transactOnce(r.ctx, client, len(r.transactions))
		if r.transactions = append(r.transactions, last); err != nil {
			r.note("  transaction %d is %s: %v", len(r.transactions)-1, last, err)
			client.Close()
			client = open()
		}
	}
}

func transactOnce(ctx context.Context, client *kgo.Client, number int) (outcome, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	defer context.AfterFunc(ctx, client.Close)() // a record that was sent outlives its context
	if err := client.BeginTransaction(); err != nil {
		return refused, err
	}
	var records []*kgo.Record
	for index := range int32(topics[wideTopic]) {
		records = append(records, &kgo.Record{Partition: index, Value: []byte(strconv.Itoa(number))})
	}
	records = append(records, &kgo.Record{Topic: tableTopic, Key: []byte(strconv.Itoa(number % tableKeys)), Value: records[0].Value})
	for half := range slices.Chunk(records, (len(records)+1)/2) { // the leader may change between them
		if err := client.ProduceSync(ctx, half...).FirstErr(); err != nil {
			return refused, err
		}
	}
	if number%5 == 4 {
		return refused, client.EndTransaction(ctx, kgo.TryAbort)
	}
	if err := client.EndTransaction(ctx, kgo.TryCommit); err != nil {
		return unknown, err
	}
	return done, nil
}

// poll adds what a consumer gets next to c, and the offsets after that to next.
func (r *run) poll(ctx context.Context, client *kgo.Client, c content, next map[partition]int64) {
	fetches := client.PollFetches(ctx)
	fetches.EachError(func(topic string, index int32, err error) {
		if _, lost := errors.AsType[*kgo.ErrDataLoss](err); lost || errors.Is(err, kerr.OffsetOutOfRange) {
			r.fail(fmt.Errorf("%w: %s/%d: %w", errUnread, topic, index, err))
		} else if _, hasCode := errors.AsType[*kerr.Error](err); !hasCode && strings.Contains(err.Error(), "crc") { // the client has no type for it
			r.fail(fmt.Errorf("a node has sent a damaged batch of %s/%d: %w", topic, index, err))
		} else if ctx.Err() == nil {
			r.note("  a consumer of %s/%d: %v", topic, index, err)
		}
	})
	fetches.EachRecord(func(one *kgo.Record) {
		p := partition{one.Topic, one.Partition}
		if next[p] = one.Offset + 1; !one.Attrs.IsControl() {
			c[p] = append(c[p], record{one.Offset, string(one.Value)})
		}
	})
}

// watch reads all topics into c until ctx ends, and counts the records at the end of the chain.
func (r *run) watch(ctx context.Context, c content, arrived *atomic.Int64, more ...kgo.Opt) {
	client, next := newConsumer(append(more, kgo.ConsumeTopics(topicNames...))...), map[partition]int64{}
	defer client.Close()
	for ; ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
		r.poll(ctx, client, c, next)
		arrived.Store(int64(c.count(chain[r.copiers].topic)))
	}
}

// read reads topics with a new consumer, up to their ends.
func (r *run) read(names []string, more ...kgo.Opt) content {
	ctx, cancel := context.WithTimeout(r.ctx, patience)
	defer cancel()
	client, c, next := newConsumer(append(more, kgo.ConsumeTopics(names...))...), content{}, map[partition]int64{}
	defer client.Close()
	var ends kadm.ListedOffsets
	r.await("the ends of the partitions", func() bool {
		var err error
		ends, err = kadm.NewClient(client).ListEndOffsets(ctx, names...)
		return err == nil && ends.Error() == nil
	})
	ends.Each(func(end kadm.ListedOffset) {
		for p := (partition{end.Topic, end.Partition}); next[p] < end.Offset && r.ctx.Err() == nil; {
			if r.poll(ctx, client, c, next); ctx.Err() != nil {
				r.fail(fmt.Errorf("%v can be read up to offset %d, and ends at %d", p, next[p], end.Offset))
			}
		}
	})
	return c
}
