package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/oncelog/oncelog"
)

var partitionWorks = []scaledWork{
	{"create-topic", "create a topic", "partition", GrowthLinear, GrowthLinear},
	{"transaction", "transaction with a record in every partition", "partition", GrowthLinear, GrowthLinear},
	{"transaction-os", "the same with os durability, in a store with fsync durability", "partition", GrowthLinear, GrowthLinear},
	{"new-reader", "create a reader of all partitions", "partition", GrowthLinear, GrowthLinear},
	{"next", "read a record that arrives in one of the partitions", "partition", GrowthConstant, GrowthConstant},
	{"open", "open the store after a clean stop", "partition", GrowthLinear, GrowthLinear},
	{"close", "close the store after an append to one partition", "partition", GrowthSublinear, GrowthSublinear},
	{"open-killed", "open it after kill -9 and an append to one partition", "partition", GrowthLinear, GrowthLinear},
	{"transaction-lingering", "transaction that is committed after the producer's linger time", "partition", GrowthLinear, GrowthLinear},
}

// repeated is how often works are measured that leave the store as it was.
const repeated = 5

// wide is a store with a topic of many partitions.
type wide struct {
	*scaleMeter
	n          int
	dir        string
	store      *oncelog.Store
	partitions []oncelog.TopicPartition
}

func scalePartitions(ctx context.Context, m *scaleMeter, n int) (err error) {
	w := &wide{scaleMeter: m, n: n}
	for i := range n {
		w.partitions = append(w.partitions, oncelog.TopicPartition{Topic: topicName, Index: int32(i)})
	}
	if w.dir, err = m.directory(); err != nil {
		return err
	}
	if err := w.open(); err != nil {
		return err
	}
	defer func() {
		if w.store != nil {
			err = errors.Join(err, w.store.Close(context.Background()))
		}
	}()
	for _, work := range []func(context.Context) error{w.create, w.transactions, w.read, w.reopen, w.linger} {
		if err := errors.Join(work(ctx), ctx.Err()); err != nil {
			return err
		}
	}
	return nil
}

func (w *wide) open() (err error) {
	w.store, err = oncelog.Open(w.dir, w.options())
	return err
}

func (w *wide) close(ctx context.Context) error {
	s := w.store
	w.store = nil
	return s.Close(ctx)
}

func (w *wide) create(ctx context.Context) error {
	return w.measure("create-topic", w.n, w.n, func() error {
		return w.store.CreateTopic(ctx, topicName, oncelog.TopicConfig{Partitions: w.n})
	})
}

// transactions measures transactions over all partitions, at both levels.
func (w *wide) transactions(ctx context.Context) error {
	if err := w.repeat(ctx, "transaction", time.Hour); err != nil {
		return err
	}
	if err := w.store.ChangeTopic(ctx, topicName, setDurability(oncelog.DurabilityOS)); err != nil {
		return err
	}
	return w.repeat(ctx, "transaction-os", time.Hour)
}

// linger measures transactions whose records the producer appends because their time is over.
// The state of such transactions can be large, so this work comes last.
func (w *wide) linger(ctx context.Context) error {
	if err := w.store.ChangeTopic(ctx, topicName, setDurability(oncelog.DurabilityDefault)); err != nil {
		return err
	}
	return w.repeat(ctx, "transaction-lingering", time.Millisecond)
}

func (w *wide) repeat(ctx context.Context, work string, linger time.Duration) error {
	if !w.config.wants(work) {
		return nil
	}
	p, err := w.store.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: work, Linger: linger})
	if err != nil {
		return err
	}
	lingers := linger < time.Hour
	err = w.transact(ctx, p, lingers) // the first transaction creates files
	settle(ctx, w.files.written.Load)
	for i := 0; i < repeated && err == nil; i++ {
		err = w.measure(work, w.n, w.n, func() error { return w.transact(ctx, p, lingers) })
	}
	return errors.Join(err, p.Close(ctx))
}

// transact commits a transaction with a record in each partition. With appended, it waits
// until the producer has appended the records because their time was over.
func (w *wide) transact(ctx context.Context, p *oncelog.Producer, appended bool) error {
	last, err := w.store.Find(w.partitions[w.n-1])
	if err != nil {
		return err
	}
	before, err := last.Offsets()
	if err != nil {
		return err
	}
	return p.Transact(ctx, func(ctx context.Context, t *oncelog.Txn) error {
		for _, tp := range w.partitions {
			if _, err := t.SendTo(ctx, tp, oncelog.Message{Value: []byte("value")}); err != nil {
				return err
			}
		}
		for appended && ctx.Err() == nil {
			if now, err := last.Offsets(); err != nil || now.LogEnd != before.LogEnd {
				return err
			}
			time.Sleep(100 * time.Microsecond)
		}
		return ctx.Err()
	})
}

// read measures a reader of all partitions that gets one record after the other.
func (w *wide) read(ctx context.Context) (err error) {
	if !w.config.wants("new-reader") && !w.config.wants("next") {
		return nil
	}
	var r *oncelog.Reader
	for range repeated {
		if r != nil {
			r.Close()
		}
		err := w.measure("new-reader", w.n, w.n, func() (err error) {
			r, err = w.store.NewReader(oncelog.ReaderOptions{Topic: topicName, Start: oncelog.Latest()})
			return err
		})
		if err != nil {
			return err
		}
	}
	defer r.Close()
	p, err := w.store.NewProducer(ctx, oncelog.ProducerOptions{Linger: -1})
	if err != nil {
		return err
	}
	next := func(i int) error {
		tp := w.partitions[i*w.n/trickle]
		if _, err := p.SendTo(ctx, tp, oncelog.Message{Value: []byte("value")}); err != nil {
			return err
		}
		record, err := r.Next(ctx)
		if err == nil && record.TopicPartition != tp {
			err = fmt.Errorf("got a record of %v, not of %v", record.TopicPartition, tp)
		}
		return err
	}
	if err := next(0); err != nil { // reads whatever a new reader has to find out
		return errors.Join(err, p.Close(ctx))
	}
	settle(ctx, w.files.written.Load)
	err = w.measure("next", w.n, trickle, func() error {
		for i := range trickle {
			if err := next(i); err != nil {
				return err
			}
		}
		return nil
	})
	return errors.Join(err, p.Close(ctx))
}

// trickle is the number of records that arrive one after the other.
const trickle = 200

// reopen measures opening the store, and closing it after an append to one partition. Then it
// measures opening a copy from before, as kill -9 would have left it.
func (w *wide) reopen(ctx context.Context) error {
	if !w.config.wants("open") && !w.config.wants("close") && !w.config.wants("open-killed") {
		return nil
	}
	if err := w.close(ctx); err != nil {
		return err
	}
	if err := w.measure("open", w.n, w.n, w.open); err != nil {
		return err
	}
	p, err := w.store.NewProducer(ctx, oncelog.ProducerOptions{})
	if err != nil {
		return err
	}
	_, err = p.SendTo(ctx, w.partitions[0], oncelog.Message{Value: []byte("value")})
	if err := errors.Join(err, p.Close(ctx)); err != nil {
		return err
	}
	settle(ctx, w.files.written.Load)
	killed, err := w.killed()
	if err != nil {
		return err
	}
	if err := w.measure("close", w.n, w.n, func() error { return w.close(ctx) }); err != nil {
		return err
	}
	w.dir, w.files.FS = killed.dir, killed.FS
	return w.measure("open-killed", w.n, w.n, w.open)
}

// copied is a copy of a store.
type copied struct {
	dir string
	oncelog.FS
}

// killed returns a copy of the open store as kill -9 would leave it.
func (w *wide) killed() (copied, error) {
	if mem, ok := w.files.FS.(*oncelog.MemFS); ok {
		return copied{w.dir, mem.KillClone()}, nil
	}
	dir, err := w.directory()
	if err == nil {
		err = os.Mkdir(dir, 0o755)
	}
	return copied{dir, w.files.FS}, errors.Join(err, copyTree(dir, w.dir))
}

// setDurability returns the change that gives a topic this durability.
func setDurability(d oncelog.Durability) func(*oncelog.TopicConfig) error {
	return func(c *oncelog.TopicConfig) error {
		c.Durability = d
		return nil
	}
}
