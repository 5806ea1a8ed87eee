package workload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/measure/loadgen"
)

// Broker is a running broker. Each producer and each consumer of a workload is a client of franz-go.
type Broker struct {
	Admin    *kgo.Client
	Client   func(...kgo.Opt) (*kgo.Client, error)
	Linger   time.Duration
	Replicas int // 0: the broker's default, which Run then enters here

	// If Topic is set, it is the workload's only topic, and must exist. Each consumer then reads all its partitions
	// from the offsets in Starts, without a group, and no record is deleted.
	Topic  string
	Starts []int64
}

// ErrTopicsLeft reports that the topics of a workload could not be deleted.
var ErrTopicsLeft = errors.New("topics may remain")

// requestPartitions is how many partitions one request creates or deletes. Kafka refuses to create 10,000 at once.
const requestPartitions = 1000

// inSteps calls do for a few topics at a time, with a context that ends after the timeout.
func (b *Broker) inSteps(ctx context.Context, l *load, do func(ctx context.Context, admin *kadm.Client, topics ...string) error) error {
	admin := kadm.NewClient(b.Admin)
	admin.SetTimeoutMillis(int32(min(l.o.Timeout, time.Hour).Milliseconds()))
	for topics := range slices.Chunk(l.topics, max(requestPartitions/l.Partitions, 1)) {
		var names []string
		for _, t := range topics {
			names = append(names, t.name)
		}
		step, cancel := context.WithTimeout(ctx, l.o.Timeout*time.Duration(1+l.Partitions/requestPartitions))
		err := do(step, admin, names...)
		cancel()
		if err != nil {
			return err
		}
	}
	return nil
}

func (b *Broker) createTopics(ctx context.Context, l *load) error {
	if b.Topic != "" {
		l.topics[0].name = b.Topic
		return nil
	}
	configs := map[string]*string{"segment.bytes": new(strconv.FormatInt(l.segmentBytes(), 10))}
	// An interrupt must not end a request, or its topics could appear after their deletion.
	err := b.inSteps(context.WithoutCancel(ctx), l, func(step context.Context, admin *kadm.Client, topics ...string) error {
		if err := context.Cause(ctx); err != nil {
			return err
		}
		count := min(l.Partitions, requestPartitions)
		created, err := admin.CreateTopics(step, int32(count), int16(cmp.Or(b.Replicas, -1)), configs, topics...)
		for _, one := range created {
			err = cmp.Or(err, withMessage(one.Err, one.ErrMessage))
		}
		for err == nil && count < l.Partitions {
			count = min(l.Partitions, count+requestPartitions)
			var grown kadm.CreatePartitionsResponses
			grown, err = admin.UpdatePartitions(step, count, topics...)
			err = cmp.Or(err, withMessage(grown[topics[0]].Err, grown[topics[0]].ErrMessage))
		}
		return err
	})
	if err != nil {
		return err
	}
	if err := b.probe(ctx, l); err != nil {
		return err
	}
	return b.inSteps(ctx, l, func(ctx context.Context, _ *kadm.Client, topics ...string) error {
		layout, err := loadgen.AwaitLayout(ctx, b.Admin, topics[0])
		b.Replicas = cmp.Or(b.Replicas, layout.Replicas)
		return err
	})
}

// withMessage adds the broker's message to an error, if there are both.
func withMessage(err error, message string) error {
	if err == nil || message == "" {
		return err
	}
	return fmt.Errorf("%w (%q)", err, message)
}

func (b *Broker) probe(ctx context.Context, l *load) error {
	return b.inSteps(ctx, l, func(ctx context.Context, _ *kadm.Client, topics ...string) error {
		return loadgen.Each(ctx, len(topics), func(ctx context.Context, i int) error {
			_, err := loadgen.AwaitEnds(ctx, b.Admin, topics[i], l.Partitions)
			return err
		})
	})
}

func (b *Broker) removeTopics(ctx context.Context, l *load) error {
	if b.Topic != "" {
		return nil
	}
	err := b.inSteps(ctx, l, func(ctx context.Context, admin *kadm.Client, topics ...string) error {
		deleted, err := admin.DeleteTopics(ctx, topics...)
		for _, one := range deleted {
			if !errors.Is(one.Err, kerr.UnknownTopicOrPartition) {
				err = cmp.Or(err, one.Err)
			}
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("%w: delete those that begin with %s with 'oncelog topic delete': %v", ErrTopicsLeft, l.prefix, err)
	}
	return nil
}

func (b *Broker) deleteRecords(ctx context.Context, deletions []oncelog.Deletion) error {
	if b.Topic != "" {
		return nil
	}
	var offsets kadm.Offsets
	for _, d := range deletions {
		offsets.AddOffset(d.Partition.Topic, d.Partition.Index, d.Below, -1)
	}
	deleted, err := kadm.NewClient(b.Admin).DeleteRecords(ctx, offsets)
	if err = cmp.Or(err, deleted.Error()); kerr.IsRetriable(err) { // A leader has changed, and the next call does the rest.
		return nil
	}
	return err
}

func (b *Broker) consume(ctx context.Context, c *consumer) error {
	life, abandon := context.WithCancel(context.Background())
	defer abandon()
	client, err := b.Client(append(b.consumerOptions(c), kgo.WithContext(life))...)
	if err != nil {
		return err
	}
	defer func() {
		const leaveMax = 2 * time.Second // A broker that does not answer must not delay the end.
		defer time.AfterFunc(leaveMax, abandon).Stop()
		client.CloseAllowingRebalance()
	}()
	polled := make(chan struct{}, 1)
	if b.Topic != "" {
		c.setJoined(true)
	} else {
		c.load.start(func(ctx context.Context) error { return commitPolled(ctx, client, polled) })
	}
	for c.awaitTurn(ctx) {
		fetches := client.PollFetches(ctx)
		now := c.load.now()
		for _, failed := range fetches.Errors() {
			if !mayPass(failed.Err) {
				return fmt.Errorf("consume: %w", failed.Err)
			}
		}
		for r := range fetches.RecordsAll() {
			var header []byte
			if len(r.Headers) == 1 && r.Headers[0].Key == stampKey {
				header = r.Headers[0].Value
			}
			if err := c.receive(r.Partition, r.Offset, header, len(r.Value)); err != nil {
				return err
			}
		}
		c.endPoll(now)
		client.AllowRebalance()
		wait.Notify(polled)
	}
	return nil
}

func (b *Broker) consumerOptions(c *consumer) []kgo.Opt {
	// This is the wait of Java's client. A first fetch can lack some partitions, and would hold those back for five seconds.
	options := []kgo.Opt{kgo.FetchMaxWait(500 * time.Millisecond)}
	if c.load.Transaction > 0 {
		options = append(options, kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	}
	if b.Topic != "" {
		starts := map[int32]kgo.Offset{}
		for index, start := range b.Starts {
			starts[int32(index)] = kgo.NewOffset().At(start)
		}
		return append(options, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{b.Topic: starts}))
	}
	note := func(isJoined bool) func(context.Context, *kgo.Client, map[string][]int32) {
		return func(context.Context, *kgo.Client, map[string][]int32) { c.setJoined(isJoined) }
	}
	// A member learns of a rebalance from its next heartbeat, so frequent ones shorten the start. Many members cannot afford them.
	heartbeat := 500 * time.Millisecond
	if c.load.Topics*c.load.Groups*c.load.Consumers > 20 {
		heartbeat = 3 * time.Second
	}
	// With the range balancer, all members give up their partitions in a rebalance. So a group is stable when all have some.
	return append(options, kgo.ConsumerGroup(c.group.name), kgo.ConsumeTopics(c.group.topic.name), kgo.Balancers(kgo.RangeBalancer()),
		kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll(), kgo.HeartbeatInterval(heartbeat),
		kgo.OnPartitionsAssigned(note(true)), kgo.OnPartitionsRevoked(note(false)), kgo.OnPartitionsLost(note(false)))
}

// commitPolled commits after each poll, or after several if the last commit is still on its way.
func commitPolled(ctx context.Context, client *kgo.Client, polled <-chan struct{}) error {
	for {
		select {
		case <-polled:
		case <-ctx.Done():
			return nil
		}
		if err := client.CommitUncommittedOffsets(ctx); err != nil && !mayPass(err) {
			return fmt.Errorf("commit offsets: %w", err)
		}
	}
}

// mayPass reports whether a consumer should go on after an error, as after a rebalance or a lost connection. If the
// error does not pass, or records are gone, the watcher or the ledger notices.
func mayPass(err error) bool {
	refusal, isRefusal := errors.AsType[*kerr.Error](err)
	ofRebalance := []*kerr.Error{kerr.RebalanceInProgress, kerr.IllegalGeneration, kerr.UnknownMemberID}
	return !isRefusal || refusal.Retriable || slices.Contains(ofRebalance, refusal)
}

// brokerSender is a client that produces.
type brokerSender struct {
	*producer
	client   *kgo.Client
	promise  func(*kgo.Record, error)
	isActive bool // A transaction is ongoing.
}

// outgoing is a record with the memory of its header, so that it takes one allocation.
type outgoing struct {
	kgo.Record
	headers [1]kgo.RecordHeader
	stamp   [stampBytesMax]byte
}

func (b *Broker) newSender(_ context.Context, p *producer) (sender, error) {
	const bufferBytes = 32 << 20 // of all producers together; as much as one client of Java has
	buffered := max(bufferBytes/len(p.load.producers)/(int(p.load.MeanBytes())+100), 16)
	options := []kgo.Opt{kgo.DefaultProduceTopic(p.topic.name), kgo.ProducerLinger(b.Linger), kgo.MaxBufferedRecords(buffered)}
	if id := p.transactionalID(); id != "" {
		options = append(options, kgo.TransactionalID(id))
	}
	client, err := b.Client(options...)
	if err != nil {
		return nil, err
	}
	s := &brokerSender{producer: p, client: client}
	s.promise = func(r *kgo.Record, err error) {
		if err != nil {
			p.load.fail(fmt.Errorf("produce: %w", err))
		} else if p.load.Transaction == 0 {
			one, _ := readStamp(r.Headers[0].Value, len(r.Value)) // send has written it.
			p.acknowledged([]stamp{one})
		}
	}
	return s, nil
}

func (s *brokerSender) send(ctx context.Context, records []record) error {
	if s.load.Transaction > 0 && !s.isActive {
		if err := s.client.BeginTransaction(); err != nil {
			return fmt.Errorf("begin a transaction: %w", err)
		}
		s.isActive = true
	}
	for i := range records {
		r, out := &records[i], new(outgoing)
		out.headers[0] = kgo.RecordHeader{Key: stampKey, Value: r.appendTo(out.stamp[:0])}
		out.Record = kgo.Record{Key: r.key, Value: r.value, Headers: out.headers[:]}
		s.client.Produce(ctx, &out.Record, s.promise)
	}
	return nil
}

func (s *brokerSender) commit(ctx context.Context) error {
	if err := cmp.Or(s.client.Flush(ctx), ctx.Err()); err != nil { // A record that has failed ends ctx.
		return err
	}
	if err := s.client.EndTransaction(ctx, kgo.TryCommit); err != nil {
		return fmt.Errorf("commit a transaction: %w", err)
	}
	s.isActive = false
	return nil
}

// close leaves an ongoing transaction to its timeout. It holds no reader back, because its topic is deleted.
func (s *brokerSender) close() { s.client.Close() }
