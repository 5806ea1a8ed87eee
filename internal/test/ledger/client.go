package ledger

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/oncelog/oncelog"
)

// client is one goroutine of a Run.
type client struct {
	*Bank
	who      string
	hold     time.Duration
	producer *oncelog.Producer // nil: a new one is needed
}

// repeat calls act for each step, a few ticks apart.
func (c *client) repeat(ctx context.Context, steps int, act func(*client, context.Context) error) {
	defer c.disconnect(ctx)
	for i := 0; (steps == 0 || i < steps) && ctx.Err() == nil; i++ {
		pause(ctx, rand.IntN(3))
		if c.judge(ctx, c.who, act(c, ctx)) {
			c.disconnect(ctx)
			pause(ctx, failurePause)
		}
	}
}

func (c *client) connect(ctx context.Context, isTransactional bool) (err error) {
	if c.producer != nil {
		return nil
	}
	var o oncelog.ProducerOptions
	if isTransactional {
		o.TransactionalID = fmt.Sprint("ledger-", newID())
		o.TransactionTimeout = c.hold + time.Minute
	}
	c.producer, err = c.store.NewProducer(ctx, o)
	return err
}

// disconnect closes the producer, even if ctx has ended. No record of this client must arrive during the next check.
func (c *client) disconnect(ctx context.Context) {
	if c.producer == nil {
		return
	}
	limited, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
	defer cancel()
	// A transaction that stayed ongoing would hold its keys until its timeout. After an unknown outcome, the producer may
	// still hold a record, which the store appends when it closes. The calls have had the other errors.
	for {
		class := oncelog.ClassOf(c.producer.Close(limited))
		isUnfinished := class == oncelog.ClassRetriable || class == oncelog.ClassUnknown
		if !isUnfinished || ctx.Err() != nil || limited.Err() != nil {
			break
		}
		pause(ctx, failurePause)
	}
	c.producer = nil
}

type transactFunc = func(context.Context, func(context.Context, *oncelog.Txn) error) error

func (c *client) request(ctx context.Context) error { return c.transact(ctx, c.store.Transact) }

func (c *client) requestByHand(ctx context.Context) error {
	if err := c.connect(ctx, true); err != nil {
		return err
	}
	err := c.transact(ctx, c.producer.Transact)
	if errors.Is(err, oncelog.ErrConflict) {
		c.observer.Count("conflicts of Producer.Transact", 1)
		return nil
	}
	return err
}

var (
	errPanic = errors.New("the function panics on purpose")
	// Store.Transact passes this panic on only if it cannot check the values.
	errOutdatedPanic = errors.New("the function panics on outdated values")
)

// transact does one job as a request, and notes what the answer promises.
func (c *client) transact(ctx context.Context, transact transactFunc) error {
	j, writers := newJob(), c.lastWriters()
	onlyReads := j.Kind == audit && rand.IntN(3) > 0
	panicsInRun := 1 + rand.IntN(40)
	fickle := newFickleContext(ctx)
	defer fickle.cancel()
	var last *attempt
	runs := 0
	err := recovering(func() error {
		return transact(fickle, func(ctx context.Context, tx *oncelog.Txn) error {
			runs++
			last = newAttempt(j, c.in(ctx, tx))
			err := last.run()
			if runs == panicsInRun {
				panic(errPanic)
			}
			if errors.Is(err, errImpossible) && c.producer == nil && rand.IntN(2) == 0 {
				panic(errOutdatedPanic)
			}
			if rand.IntN(16) == 0 {
				pause(ctx, 1)
			}
			if err != nil || onlyReads {
				return err
			}
			return last.report()
		})
	})
	if runs > 1 {
		c.observer.Count("functions run again", runs-1)
	}
	switch {
	case err == nil && onlyReads:
		return c.noteReads(onlyRead, writers, last.steps...)
	case err == nil:
		c.noteCommit(j.ID, last.steps)
		return c.lookUp(ctx, j.X)
	case errors.Is(err, oncelog.ErrOutcomeUnknown):
		c.observer.Count("unknown outcomes", 1)
	default:
		c.note(Promise{Kind: notCommitted, Job: j.ID})
	}
	switch {
	case errors.Is(err, errRefused):
		return c.noteReads(refused, writers, last.steps...)
	case errors.Is(err, errPanic), errors.Is(err, errOutdatedPanic) && fickle.Context.Err() != nil:
		c.observer.Count("panics", 1)
		return nil
	case fickle.Context.Err() != nil && errors.Is(err, fickle.Context.Err()) && !errors.Is(err, errImpossible):
		c.observer.Count("contexts that end", 1)
		return nil
	}
	return err
}

// recovering returns the error of f, or the one with which f panics on purpose.
func recovering(f func() error) (err error) {
	defer func() {
		switch r := recover(); r {
		case nil:
		case errPanic, errOutdatedPanic:
			err = r.(error)
		default:
			panic(r)
		}
	}()
	return f()
}

func (c *client) lookUp(ctx context.Context, r row) error {
	writers := c.lastWriters()
	c.countUnstable(r.table())
	value, err := c.tables[r.table()].Get(&fickleContext{Context: ctx}, r.key())
	if err != nil {
		return err
	}
	return c.noteReads(lookedUp, writers, step{Row: r, Value: string(value)})
}

// countUnstable counts a lookup in a table whose first partition has records that a Reader does not show.
func (c *client) countUnstable(table string) {
	p, err := c.store.Find(oncelog.TopicPartition{Topic: table})
	if err != nil {
		return // The lookup has the error.
	}
	f, _ := p.Offsets()
	if f.LastStable < f.HighWatermark {
		c.observer.Count("lookups behind ongoing transactions", 1)
	}
	if f.HighWatermark < f.LogEnd {
		c.observer.Count("lookups before a flush", 1)
	}
}

func (c *client) lookUpSome(ctx context.Context) error {
	for range 12 {
		if err := c.lookUp(ctx, rand.N(rows)); err != nil {
			return err
		}
		dawdle()
	}
	return nil
}

func (b *Bank) each(ctx context.Context, table, prefix string) ([]step, error) {
	return collect(table, prefix, func(prefix []byte, f func(key, value []byte) error) error {
		return b.tables[table].Each(ctx, prefix, f)
	})
}

// list calls Table.Each. That is no snapshot, so each row counts as a lookup, and a missing one as that of an absent row.
func (c *client) list(ctx context.Context) error {
	writers := c.lastWriters()
	prefix := []string{"", "", accountPrefix}[rand.IntN(3)]
	steps, err := c.each(ctx, Tables[rand.IntN(len(Tables))], prefix)
	for _, s := range steps {
		err = errors.Join(err, c.noteReads(listed, writers, s))
	}
	pause(ctx, 2)
	return err
}

// feed sends jobs to the tellers or to the pool.
func (c *client) feed(ctx context.Context) error {
	if err := c.connect(ctx, false); err != nil {
		return err
	}
	topic, n := jobsTopic, 1+rand.IntN(24)
	if rand.IntN(3) == 0 {
		topic, n = tasksTopic, 1+rand.IntN(8)
	}
	return c.send(ctx, topic, n, newJob)
}

// feedDesks sends jobs to each of the pipelines after the first.
func (c *client) feedDesks(ctx context.Context) error {
	err := c.connect(ctx, false)
	for _, d := range desks[1:] {
		if err == nil {
			err = c.send(ctx, d.topic, 1+rand.IntN(4), d.newJob)
		}
	}
	return err
}

// send sends n jobs to an input.
func (c *client) send(ctx context.Context, topic string, n int, newJob func() job) error {
	var ids []int64
	var messages []oncelog.Message
	for range n {
		j := newJob()
		m := message(j)
		m.Key = fmt.Append(nil, j.ID)
		ids = append(ids, j.ID)
		messages = append(messages, m)
	}
	if _, err := c.producer.SendAndWait(ctx, topic, messages...); err != nil {
		return err
	}
	for _, id := range ids {
		c.note(Promise{Kind: queued, Job: id})
	}
	return nil
}

// writeForeign lets write set or delete a wallet, between the two events that bound the time of that write.
func (c *client) writeForeign(ctx context.Context, write func(oncelog.Message) error) error {
	if err := c.connect(ctx, false); err != nil {
		return err
	}
	e := event{Job: newID(), Kind: foreignWrite}
	s := step{Row: firstWallet + rand.N[row](wallets), IsPut: true}
	if rand.IntN(3) > 0 {
		s.Value = fmt.Sprintf("40@%x", e.Job)
	}
	before := e
	before.Steps = []step{s}
	if _, err := c.producer.SendAndWait(ctx, eventsTopic, message(before)); err != nil {
		return err
	}
	if err := write(oncelog.Message{Key: s.Row.key(), Value: bytesOf(s.Value)}); err != nil {
		return err
	}
	if _, err := c.producer.SendAndWait(ctx, eventsTopic, message(e)); err != nil {
		return err
	}
	c.noteCommit(e.Job, before.Steps)
	return nil
}

// overwrite writes a wallet outside any transaction.
func (c *client) overwrite(ctx context.Context) error {
	return c.writeForeign(ctx, func(m oncelog.Message) error {
		_, err := c.producer.SendAndWait(ctx, walletsTable, m)
		return err
	})
}

// interfere runs a transaction that sends to a table as a Kafka client does, and stays ongoing for a while. It commits a
// wallet, aborts a value of any row, or only hides the later commits of its partition.
func (c *client) interfere(ctx context.Context) error {
	foreign := &client{Bank: c.Bank, hold: c.hold}
	c.hold = 0
	if err := foreign.connect(ctx, true); err != nil {
		return err
	}
	defer foreign.disconnect(ctx)
	errAbort := errors.New("the transaction aborts on purpose")
	hold := func(table string, m oncelog.Message, result error) error {
		return foreign.producer.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error {
			ack, err := tx.Send(ctx, table, m)
			if err == nil {
				_, err = ack.Wait(ctx)
			}
			if err != nil {
				return err
			}
			pause(ctx, 1+rand.IntN(4)+int(foreign.hold.Milliseconds()))
			c.observer.Count("foreign transactions", 1)
			return result
		})
	}
	if rand.IntN(3) == 0 {
		return c.writeForeign(ctx, func(m oncelog.Message) error { return hold(walletsTable, m, nil) })
	}
	r := rand.N(rows)
	m := oncelog.Message{Key: r.key(), Value: []byte("aborted")}
	if rand.IntN(2) == 0 {
		m.Key = fmt.Append(nil, "hider/", newID())
	}
	if err := hold(r.table(), m, errAbort); !errors.Is(err, errAbort) {
		return err
	}
	return nil
}

// maintain compacts a table, and sometimes adds a partition to a table or an input.
func (c *client) maintain(ctx context.Context) error {
	if rand.IntN(3) == 0 {
		if err := c.addPartition(ctx); err != nil {
			return err
		}
	}
	t, err := c.store.Topic(Tables[rand.IntN(len(Tables))])
	if err != nil {
		return err
	}
	for _, i := range t.Partitions {
		if _, err := c.store.Compact(ctx, oncelog.TopicPartition{Topic: t.Name, Index: i}, oncelog.CompactOptions{Active: true}); err != nil {
			return err
		}
		c.observer.Count("compactions of tables", 1)
	}
	return nil
}

func (c *client) addPartition(ctx context.Context) error {
	t, err := c.store.Topic([]string{accountsTable, namesTable, namesTable, jobsTopic, tasksTopic}[rand.IntN(5)])
	if err != nil || len(t.Partitions) >= partitionsMax {
		return err
	}
	c.observer.Count("partitions added to "+t.Name, 1)
	return c.store.AddPartitions(ctx, t.Name, len(t.Partitions)+1)
}
