package bench

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/oncelog/oncelog"
)

// Metrics of transactions.
const (
	MetricRecords Metric = "records/s"
	unitFlushes   Metric = "flushes/txn"
)

// keyedPart is in the names of the results of keyed transactions.
const keyedPart = "/keyed"

// txnSides returns a side whose producers each run one transaction after the other, sides
// for the records and flushes of the same rounds, and a reference that writes and flushes
// as many bytes.
func (c *Config) txnSides(dir string) []namedSide {
	t := &transacting{engine: newEngine(c, dir)}
	side := func(name string, m Metric, s side) namedSide {
		return namedSide{name: name, params: c.name(), metric: m, side: s}
	}
	metric := MetricP50
	if c.Writers > 1 {
		metric = MetricOps
	}
	sides := []namedSide{
		side("engine", metric, t.side()),
		side("records", MetricRecords, derived(&t.records)),
		side("flushes", unitFlushes, derived(&t.flushes)),
	}
	sides = c.withSerial(t.engine, sides)
	if c.Limits {
		sides = append(sides, c.rawSide(filepath.Join(dir, "raw"), metric, c.transactionBytes))
	}
	return sides
}

// participants returns the number of partitions to which a transaction writes a batch.
func (c *Config) participants() int64 {
	if c.isKeyed {
		return 1
	}
	return int64(c.Partitions)
}

// transactionBytes returns the approximate size of the batches of a transaction.
func (c *Config) transactionBytes() int64 { return c.participants() * c.batchBytes() }

// transacting is the job of running transactions. Each writer has one producer. A
// transaction has a batch for each participant, and offsets if the configuration asks for
// them. It is committed or aborted.
type transacting struct {
	engine    *engine
	producers []*oncelog.Producer
	keys      [][8]byte // of each writer
	message   oncelog.Message
	// Figures of the last round.
	records, flushes float64
}

// side returns the side that runs the job. Its rounds also set t.records and t.flushes.
func (t *transacting) side() *turns {
	s := newTurns(t.engine.config, t.engine.config.stage(), t)
	s.measured = func() func(*sample) {
		before := t.deviceFlushes()
		return func(s *sample) {
			c := t.engine.config
			t.records = perSecond(s.ops*int64(c.RecordsPerBatch)*c.participants(), s.elapsed)
			t.flushes = float64(t.deviceFlushes()-before) / float64(max(s.ops, 1))
		}
	}
	return s
}

// deviceFlushes returns the number of flushes that acknowledgements have waited for.
func (t *transacting) deviceFlushes() int64 {
	m := t.engine.store.Metrics()
	if t.engine.config.Direct {
		return m.Flushes
	}
	return m.JournalFlushes
}

func (t *transacting) open(ctx context.Context) error {
	if err := t.engine.open(ctx); err != nil {
		return err
	}
	return t.begin(ctx)
}

// begin creates the producers. They append their batches only at the commit.
func (t *transacting) begin(ctx context.Context) error {
	c := t.engine.config
	t.message.Value = valueOf(c.RecordBytes)
	t.producers = t.producers[:0]
	t.keys = make([][8]byte, c.Writers)
	for i := range c.Writers {
		p, err := t.engine.store.NewProducer(ctx, oncelog.ProducerOptions{
			TransactionalID: fmt.Sprintf("bench-%d", i), Linger: time.Hour, BatchBytes: int(2*c.batchBytes() + 4096),
		})
		if err != nil {
			return err
		}
		t.producers = append(t.producers, p)
	}
	return nil
}

func (t *transacting) once(ctx context.Context, writer int, n int64) (int64, error) {
	c, p := t.engine.config, t.producers[writer]
	x, err := p.Begin(ctx)
	if err != nil {
		return 0, err
	}
	// The first transaction is not measured. It uses all partitions, as a producer that has run for a while has done.
	if c.isKeyed && n > 0 {
		err = t.sendKeyed(ctx, x, binary.BigEndian.AppendUint64(t.keys[writer][:0], uint64(n)))
	} else {
		err = t.sendToAll(ctx, x)
	}
	if err != nil {
		return 0, err
	}
	if c.WithOffsets {
		if err := x.SendOffsets(ctx, groupName(writer), oncelog.OffsetOf(t.engine.partitions[0], n)); err != nil {
			return 0, err
		}
	}
	size := c.transactionBytes()
	if int64(float64(n+1)*c.AbortShare) == int64(float64(n)*c.AbortShare) {
		return size, x.Commit(ctx)
	}
	// Append the batches first: an abort would drop them before they reach the logs.
	if err := p.Flush(ctx); err != nil {
		return 0, err
	}
	return size, x.Abort(ctx)
}

func (t *transacting) sendToAll(ctx context.Context, x *oncelog.Txn) error {
	for _, tp := range t.engine.partitions {
		for range t.engine.config.RecordsPerBatch {
			if _, err := x.SendTo(ctx, tp, t.message); err != nil {
				return err
			}
		}
	}
	return nil
}

func (t *transacting) sendKeyed(ctx context.Context, x *oncelog.Txn, key []byte) error {
	for range t.engine.config.RecordsPerBatch {
		if _, err := x.Send(ctx, topicName, oncelog.Message{Key: key, Value: t.message.Value}); err != nil {
			return err
		}
	}
	return nil
}

func groupName(n int) string { return fmt.Sprintf("bench-group-%d", n) }

func (t *transacting) reset(ctx context.Context) error {
	if t.engine.config.Files == Fresh {
		if err := t.end(ctx); err != nil {
			return err
		}
	}
	fresh, err := t.engine.reset(ctx)
	if err != nil || !fresh {
		return err
	}
	return t.begin(ctx)
}

// end closes the producers.
func (t *transacting) end(ctx context.Context) (err error) {
	for _, p := range t.producers {
		err = errors.Join(err, p.Close(ctx))
	}
	t.producers = nil
	return err
}

func (t *transacting) close() error {
	return errors.Join(t.end(context.Background()), t.engine.close())
}
