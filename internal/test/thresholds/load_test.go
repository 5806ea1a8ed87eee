package thresholds

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/bench"
	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/internal/measure/loadgen"
)

const (
	topic = "load"
	// A round ends after roundTime or roundBytes, whichever comes first.
	roundTime  = 100 * time.Millisecond
	roundBytes = 128 * mib
	// fillTime is the time in which a new store fills its journal.
	fillTime = 150 * time.Millisecond
	// storedBytes is what readers find in their partition, in batches of storedBatchBytes.
	storedBytes      = 16 * mib
	storedBatchBytes = 8 * kib
)

// load is a number of callers that repeat one call.
type load struct {
	call       *call
	os         bool // the durability; otherwise it is fsync
	callers    int
	bytes      int // of a value, or the limit of a read
	partitions int
	inFlight   int // appends that a caller makes before it waits for the first
}

func (l load) withDefaults() load {
	l.callers = cmp.Or(l.callers, 1)
	l.bytes = cmp.Or(l.bytes, kib)
	l.partitions = cmp.Or(l.partitions, 1)
	l.inFlight = cmp.Or(l.inFlight, 1)
	return l
}

// call is one way to use a store.
type call struct {
	name  string
	reads bool
	// caller prepares the nth caller of a side.
	caller func(b *testing.B, s *side, nth int) step
}

// step makes a call, and returns the bytes that it has written or read.
type step func(context.Context) (int, error)

var (
	appends         = &call{name: "Append", caller: appender}
	sends           = &call{name: "SendAndWait", caller: sender}
	transacts       = &call{name: "Transact", caller: transactor}
	transactsWidely = &call{name: "Transact", caller: wideTransactor}
	fetches         = &call{name: "Fetch", reads: true, caller: fetcher}
	produces        = &call{name: "BrokerProduce", caller: brokerProducer}
	consumes        = &call{name: "BrokerFetch", reads: true, caller: brokerConsumer}
)

// side is a store with its load.
type side struct {
	load
	dir      string
	store    *oncelog.Store
	producer *oncelog.Producer
	address  string // of its broker, once a caller has needed one
	message  oncelog.Message
	batch    batch.Batch
	steps    []step
}

// open returns a side that has run one round.
func open(b *testing.B, l load) *side {
	o := oncelog.Options{}
	if l.os {
		o.Durability = oncelog.DurabilityOS
	}
	dir := b.TempDir()
	store, err := oncelog.Open(dir, o)
	must(b, err)
	b.Cleanup(func() { must(b, store.Close(context.Background())) })
	must(b, store.CreateTopic(b.Context(), topic, oncelog.TopicConfig{Partitions: l.partitions, BatchBytesMax: 2 * mib}))
	s := &side{load: l, dir: dir, store: store, message: oncelog.Message{Value: make([]byte, l.bytes)}, batch: batchOf(b, l.bytes)}
	s.producer, err = store.NewProducer(b.Context(), oncelog.ProducerOptions{})
	must(b, err)
	for i := range l.partitions {
		s.fill(b, i)
	}
	must(b, store.Sync(b.Context()))
	for nth := range l.callers {
		s.steps = append(s.steps, l.call.caller(b, s, nth))
	}
	time.Sleep(fillTime)
	s.round(b)
	return s
}

// fill creates the files of a partition, and gives it the batches that readers need.
func (s *side) fill(b *testing.B, index int) {
	stored, batches := batchOf(b, storedBatchBytes), 1
	if s.call.reads {
		batches = storedBytes / storedBatchBytes
	}
	for range batches {
		_, err := s.store.Append(b.Context(), s.partition(index), stored, oncelog.AppendOptions{NoWait: true})
		must(b, err)
	}
}

// round returns the bytes in a second.
func (s *side) round(b *testing.B) float64 {
	ctx := b.Context()
	// Cold memory would limit both sides alike, and so hide a cliff. With os durability the sync of the preparation
	// would do the same, because it write-protects the mapped write buffer.
	if !s.os {
		must(b, bench.PrepareRound(s.dir, roundBytes))
	}
	var isOver atomic.Bool
	defer time.AfterFunc(roundTime, func() { isOver.Store(true) }).Stop()
	var total atomic.Int64
	var all sync.WaitGroup
	errs := make([]error, len(s.steps))
	began := time.Now()
	for i, step := range s.steps {
		all.Go(func() {
			for more := true; more; {
				n, err := step(ctx)
				errs[i] = err
				isFull := total.Add(int64(n)) >= roundBytes
				more = err == nil && !isFull && !isOver.Load()
			}
		})
	}
	all.Wait()
	elapsed := time.Since(began)
	must(b, errors.Join(errs...))
	must(b, s.store.Sync(ctx)) // The other side must not pay for this round.
	return float64(total.Load()) / elapsed.Seconds()
}

func (s *side) partition(n int) oncelog.TopicPartition {
	return oncelog.TopicPartition{Topic: topic, Index: int32(n % s.partitions)}
}

func appender(_ *testing.B, s *side, nth int) step {
	turn := nth
	return func(ctx context.Context) (int, error) {
		for left := s.inFlight; left > 0; left-- {
			if s.partitions > s.callers {
				turn++
			}
			if _, err := s.store.Append(ctx, s.partition(turn), s.batch, oncelog.AppendOptions{NoWait: left > 1}); err != nil {
				return 0, err
			}
		}
		return s.inFlight * s.bytes, nil
	}
}

func sender(_ *testing.B, s *side, _ int) step {
	return func(ctx context.Context) (int, error) {
		_, err := s.producer.SendAndWait(ctx, topic, s.message)
		return s.bytes, err
	}
}

func transactor(_ *testing.B, s *side, nth int) step { return s.transaction(nth, 1) }

func wideTransactor(_ *testing.B, s *side, _ int) step { return s.transaction(0, s.partitions) }

// transaction returns a step that commits one record in each of n partitions.
func (s *side) transaction(first, n int) step {
	send := func(ctx context.Context, tx *oncelog.Txn) error {
		for i := range n {
			if _, err := tx.SendTo(ctx, s.partition(first+i), s.message); err != nil {
				return err
			}
		}
		return nil
	}
	return func(ctx context.Context) (int, error) { return n * s.bytes, s.store.Transact(ctx, send) }
}

// nextOffset returns where the read after one from offset begins. Reads stay in the older half of the partition.
func (s *side) nextOffset(offset int64) int64 {
	return (offset + int64(s.bytes/storedBatchBytes)) % (storedBytes / storedBatchBytes / 2)
}

func fetcher(_ *testing.B, s *side, nth int) step {
	requests := []oncelog.FetchRequest{{TopicPartition: s.partition(nth), BytesMax: s.bytes}}
	o := oncelog.FetchOptions{InPlace: true, Results: make([]oncelog.FetchResult, 1)}
	return func(ctx context.Context) (int, error) {
		requests[0].Offset = s.nextOffset(requests[0].Offset)
		results, err := s.store.Fetch(ctx, requests, o)
		if err != nil {
			return 0, err
		}
		defer results[0].Close()
		return s.bytes / storedBatchBytes * storedBatchBytes, results[0].Err
	}
}

// dial connects to the side's broker, which the first call starts.
func (s *side) dial(b *testing.B) *loadgen.Conn {
	if s.address == "" {
		served, err := broker.New(s.store, broker.Options{})
		must(b, err)
		b.Cleanup(func() { must(b, served.Close(context.Background())) })
		s.address = served.Addr()
	}
	c, err := loadgen.Dial(b.Context(), s.address, time.Hour)
	must(b, err)
	b.Cleanup(c.Close)
	return c
}

func brokerProducer(b *testing.B, s *side, nth int) step {
	c := s.dial(b)
	requests := slices.Repeat(loadgen.ProduceRequest(topic, s.partition(nth).Index, s.batch), s.inFlight)
	return func(context.Context) (int, error) {
		err := c.Send(requests)
		for i := 0; i < s.inFlight && err == nil; i++ {
			err = c.Acknowledged(topic)
		}
		return s.inFlight * s.bytes, err
	}
}

func brokerConsumer(b *testing.B, s *side, nth int) step {
	c := s.dial(b)
	request := kmsg.NewPtrFetchRequest()
	request.Version = loadgen.FetchVersion
	request.Topics = []kmsg.FetchRequestTopic{{Topic: topic, Partitions: []kmsg.FetchRequestTopicPartition{kmsg.NewFetchRequestTopicPartition()}}}
	p := &request.Topics[0].Partitions[0]
	p.Partition = s.partition(nth).Index
	p.PartitionMaxBytes = int32(s.bytes)
	return func(context.Context) (int, error) {
		p.FetchOffset = s.nextOffset(p.FetchOffset)
		if err := c.Send(loadgen.Encode(request)); err != nil {
			return 0, err
		}
		body, err := c.Receive()
		if err == nil && len(body) < storedBatchBytes {
			err = errors.New("a response to Fetch has no batch")
		}
		return len(body), err
	}
}

// batchOf returns a batch of one record that has about so many bytes, and never more.
func batchOf(b *testing.B, size int) batch.Batch {
	const overhead = batch.HeaderSize + 16
	var builder batch.Builder
	builder.Reset(nil, batch.Plain)
	builder.Add(time.Now().UnixMilli(), nil, make([]byte, size-overhead))
	built, err := builder.Finish()
	must(b, err)
	return built
}

func must(b *testing.B, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}
