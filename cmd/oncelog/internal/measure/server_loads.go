package measure

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/bench"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/measure/events"
	"github.com/oncelog/oncelog/internal/measure/loadgen"
	"github.com/oncelog/oncelog/internal/measure/timeline"
	"github.com/oncelog/oncelog/internal/measure/workload"
)

// serverLoad is a kind of load on a running broker, with its settings.
type serverLoad struct {
	name, short, long, example string
	metric                     bench.Metric // its main figure
	operation                  string       // whose latency is measured
	title                      func(l *serverLoad) string
	flags                      func(f *pflag.FlagSet, l *serverLoad)
	round                      func(t *target, ctx context.Context, l *serverLoad) (serverRound, error)
	hasWriters                 bool // the flag --writers applies
	onlyReads                  bool // the load writes only to have something to read
	readsExisting              bool // it reads the records that the named topic had before the run

	size, batch, writers, readers, rate, partitions int
	bytes                                           int64
	compression                                     string
	length                                          time.Duration // of a round
	point                                           []ui.Choice   // the values of a series that these settings have
}

// defaultRecordBytes is the default size of a record's value.
const defaultRecordBytes = 1 << 10

// defaultBatchBytes limits the size of a batch unless --batch is given.
const defaultBatchBytes = 64 << 10

// serverLoads returns the loads with their default settings.
func serverLoads() []*serverLoad {
	all := []*serverLoad{{
		name: "produce", short: "Measure how fast a running broker accepts records",
		long: produceLoadHelp, example: produceLoadExamples, hasWriters: true,
		metric: bench.MetricMBps, operation: "request", round: (*target).produce, batch: 64,
		title: func(l *serverLoad) string {
			return fmt.Sprintf("Produce: %s per partition, %s, acks=all", counted(l.writers, "connection"), l.records("batch"))
		},
		flags: func(f *pflag.FlagSet, l *serverLoad) {
			l.batchFlags(f)
			f.IntVar(&l.writers, "writers", l.writers, "connections for each partition")
		},
	}, {
		name: "consume", short: "Measure how fast a running broker serves records",
		long: consumeLoadHelp, example: "  oncelog bench consume --server localhost:9092 --readers 4",
		metric: bench.MetricMBps, operation: "fetch", round: (*target).consume, batch: 64, onlyReads: true,
		title: func(l *serverLoad) string {
			if l.readsExisting {
				return fmt.Sprintf("Consume: %s, the existing records of the topic", counted(l.readers, "consumer"))
			}
			return fmt.Sprintf("Consume: %s, %s", counted(l.readers, "consumer"), l.records("batch"))
		},
		flags: func(f *pflag.FlagSet, l *serverLoad) {
			l.batchFlags(f)
			f.IntVar(&l.readers, "readers", l.readers, "number of consumers, each of which reads the whole topic")
		},
	}, {
		name: "transactions", short: "Measure transactions on a running broker",
		long: transactionsLoadHelp, example: "  oncelog bench transactions --server localhost:9092 --writers 1,8,64", hasWriters: true,
		metric: bench.MetricOps, operation: "transaction", round: (*target).transactions, batch: 1,
		title: func(l *serverLoad) string {
			return fmt.Sprintf("Transactions: %s, %s", counted(l.writers, "producer"), l.records("transaction"))
		},
		flags: func(f *pflag.FlagSet, l *serverLoad) {
			f.IntVar(&l.batch, "batch", l.batch, "records in each transaction")
			f.IntVar(&l.writers, "writers", l.writers, "number of producers")
		},
	}, {
		name: "latency", short: "Measure end-to-end latency through a running broker",
		long: latencyLoadHelp, example: "  oncelog bench latency --server localhost:9092 --rate 10000 --length 30s",
		metric: bench.MetricP50, operation: "end-to-end", round: (*target).latency, batch: 1,
		title: func(l *serverLoad) string {
			return fmt.Sprintf("From producer to consumer: %s of %s per second", counted(l.rate, "record"), ui.SizeText(int64(l.size)))
		},
		flags: func(f *pflag.FlagSet, l *serverLoad) { f.IntVar(&l.rate, "rate", l.rate, "records per second") },
	}}
	for _, l := range all {
		l.size, l.writers, l.readers, l.rate, l.bytes = defaultRecordBytes, 1, 1, 1000, 512<<20
	}
	return all
}

func (l *serverLoad) batchFlags(f *pflag.FlagSet) {
	f.IntVar(&l.batch, "batch", l.batch, "records per batch; without this flag, a batch has at most 64KiB")
	f.Var(ui.SizeFlag{Size: &l.bytes}, "bytes", "stop producing after this many bytes in a round, counted before compression")
}

// operations returns what the rate of the load counts.
func (l *serverLoad) operations() string {
	if l.metric == bench.MetricOps {
		return "transactions"
	}
	return "records"
}

func (l *serverLoad) records(per string) string {
	return fmt.Sprintf("%s of %s per %s", counted(l.batch, "record"), ui.SizeText(int64(l.size)), per)
}

// codecNamed returns the codec with a name, and whether there is one.
func codecNamed(name string) (_ batch.Codec, known bool) {
	for c := batch.CodecNone; c <= batch.CodecZstd; c++ {
		if c.String() == name {
			return c, true
		}
	}
	return batch.CodecNone, false
}

func (l *serverLoad) compresses() bool { return l.compression != batch.CodecNone.String() }

// loadBatch is the batch that the minimal client sends repeatedly. It is compressed only once.
type loadBatch struct {
	batch.Batch
	plainBytes int64 // its size without compression
}

func (l *serverLoad) newBatch() (loadBatch, error) {
	values := events.Values(l.batch, l.size)
	plain, err := events.Batch(batch.CodecNone, values)
	if err != nil {
		return loadBatch{}, err
	}
	codec, _ := codecNamed(l.compression) // check has refused an unknown one.
	sent, err := events.Batch(codec, values)
	return loadBatch{Batch: sent, plainBytes: int64(len(plain))}, err
}

// countPlain adds to a round of such batches how many bytes they have before compression.
func (b loadBatch) countPlain(round serverRound) serverRound {
	if b.Codec() != batch.CodecNone && round.Tally != nil {
		_, records, _ := round.Totals()
		round.plainBytes = records / int64(b.RecordCount()) * b.plainBytes
	}
	return round
}

func (t *target) produce(ctx context.Context, l *serverLoad) (serverRound, error) {
	records, err := l.newBatch()
	if err != nil {
		return serverRound{}, err
	}
	round, _, err := t.fill(ctx, l, t.meter, records)
	return records.countPlain(round), err
}

// fill produces for a round, and also returns the end offset of each partition.
func (t *target) fill(ctx context.Context, l *serverLoad, meter *timeline.Meter, records loadBatch) (serverRound, []int64, error) {
	addresses := slices.Repeat(t.layout.Leaders, l.writers)
	most, batches := max(1, int(l.bytes/(int64(len(addresses))*records.plainBytes))), make([]int, len(addresses))
	round, err := t.withConns(ctx, l, meter, addresses, func(i int, c *loadgen.Conn, until time.Time) (err error) {
		batches[i], err = c.Produce(t.topic, int32(i%l.partitions), records.Batch, most, until)
		return err
	})
	ends := slices.Clone(t.starts)
	for i, n := range batches {
		ends[i%l.partitions] += int64(n * l.batch)
	}
	return round, ends, err
}

// consume reads the topic repeatedly. It first fills the topic, unless that had records before the run.
func (t *target) consume(ctx context.Context, l *serverLoad) (serverRound, error) {
	if l.readsExisting {
		starts, ends, err := t.extent(ctx)
		if err != nil {
			return serverRound{}, err
		}
		if slices.Equal(starts, ends) {
			return serverRound{}, fmt.Errorf("topic %s has no records any more", t.topic)
		}
		return t.read(ctx, l, starts, ends)
	}
	records, err := l.newBatch()
	if err != nil {
		return serverRound{}, err
	}
	_, ends, err := t.fill(ctx, l, nil, records)
	if err != nil {
		return serverRound{}, err
	}
	round, err := t.read(ctx, l, t.starts, ends)
	return records.countPlain(round), err
}

// read fetches the same offsets repeatedly for a round. A consumer has a connection to each leader.
func (t *target) read(ctx context.Context, l *serverLoad, starts, ends []int64) (serverRound, error) {
	addresses := slices.Repeat(slices.Compact(slices.Sorted(slices.Values(t.layout.Leaders))), l.readers)
	return t.withConns(ctx, l, t.meter, addresses, func(i int, c *loadgen.Conn, until time.Time) error {
		led := make([]int64, len(ends)) // Partitions of other leaders count as empty.
		for p, leader := range t.layout.Leaders {
			if leader == addresses[i] {
				led[p] = ends[p]
			}
		}
		c.Until, c.Foreign = until, l.readsExisting
		for {
			size, err := c.ConsumeFrom(t.topic, slices.Clone(starts), led)
			if err != nil || size == 0 || time.Now().After(until) {
				return err
			}
		}
	})
}

func (t *target) transactions(ctx context.Context, l *serverLoad) (_ serverRound, err error) {
	var clients []*kgo.Client
	var ids []string
	defer func() {
		for _, c := range clients {
			c.Close()
		}
		if err != nil {
			t.abort(ctx, ids)
		}
	}()
	for i := range l.writers {
		id := fmt.Sprint(t.prefix, "-producer-", i+1) // All rounds use the same ids, because none can be deleted.
		c, err := t.client(l, kgo.TransactionalID(id))
		if err != nil {
			return serverRound{}, err
		}
		clients, ids = append(clients, c), append(ids, id)
	}
	load := loadgen.Transactions{Values: events.Values(l.batch, l.size), Timeout: t.connection.Timeout}
	if _, err := load.Run(ctx, clients, 0); err != nil { // The first transaction gets a producer id.
		return serverRound{}, err
	}
	load.Meter = t.meter
	began := time.Now()
	tally, err := load.Run(ctx, clients, l.length)
	return serverRound{Tally: tally, elapsed: time.Since(began)}, err
}

func (t *target) latency(ctx context.Context, l *serverLoad) (serverRound, error) {
	spec := workload.Spec{Topics: 1, Partitions: l.partitions, Producers: 1, Groups: 1, Consumers: 1,
		Rate: float64(l.rate), Sizes: []workload.Size{{Bytes: l.size, Weight: 1}}, Length: l.length}
	broker := &workload.Broker{Admin: t.admin, Topic: t.topic, Starts: t.starts,
		Client: func(more ...kgo.Opt) (*kgo.Client, error) { return t.client(l, more...) }}
	results, err := workload.Run(ctx, broker, []workload.Spec{spec}, workload.Options{Timeout: t.connection.Timeout, Meter: t.meter})
	if err != nil {
		return serverRound{}, err
	}
	received := &results[0].Test.Received
	return serverRound{Tally: loadgen.TallyOf(received.Latency[workload.FromDue], received.Bytes), elapsed: received.Length}, nil
}
