package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/txn"
)

// Units of the resources that a transaction needs.
const (
	unitBytes        Metric = "B"
	unitMicroseconds Metric = "µs"
)

// othersTimeout is the timeout of transactions that stay ongoing: the longest possible.
const othersTimeout = 15 * time.Minute

// initOthers initialises the transactional ids [from, to). If open is set, each begins a
// transaction in the first partition.
func (e *engine) initOthers(ctx context.Context, from, to int, open bool) error {
	var build batch.Builder
	var buffer []byte
	value := valueOf(e.config.RecordBytes)
	for i := from; i < to; i++ {
		if err := ctx.Err(); err != nil {
			return err
		}
		id := fmt.Sprintf("other-%d", i)
		p, err := e.store.Transactions().InitProducerID(ctx, id, txn.InitOptions{Timeout: othersTimeout})
		if err != nil {
			return err
		}
		if !open {
			continue
		}
		build.Reset(buffer[:0], batch.BuilderOptions{Producer: p, LeaderEpoch: batch.None, Transactional: true})
		build.Add(time.Now().UnixMilli(), nil, value)
		if buffer, err = build.Finish(); err != nil {
			return err
		}
		if _, err := e.store.Append(ctx, e.partitions[0], buffer, oncelog.AppendOptions{NoWait: true, TransactionalID: id}); err != nil {
			return err
		}
	}
	return nil
}

// besideOthers is the job of transactions while other transactional ids exist.
type besideOthers struct {
	transacting
	others int
	begun  bool // the others have ongoing transactions
}

func (c *besideOthers) open(ctx context.Context) error {
	if err := c.engine.open(ctx); err != nil {
		return err
	}
	if err := c.engine.initOthers(ctx, 0, c.others, c.begun); err != nil {
		return err
	}
	if m := c.engine.store.Transactions().Metrics(); m.IDs != c.others || c.begun && m.Ongoing != c.others {
		return fmt.Errorf("%d transactional ids and %d open transactions, not %d", m.IDs, m.Ongoing, c.others)
	}
	return c.begin(ctx)
}

// reset keeps the store, because the other transactions would be lost with it. Their
// records cannot be trimmed either.
func (c *besideOthers) reset(context.Context) error { return nil }

// growthSides returns sides that run transactions while 1, 1000 and many others are
// ongoing, and while 1 and many other ids are known.
func growthSides(c *Config, dir string) ([]namedSide, []goal) {
	var sides []namedSide
	var goals []goal
	for _, kind := range []struct {
		name, what string
		open       bool
		others     []int
	}{
		{"open", "ongoing transactions", true, []int{1, min(1000, c.Transactions/10), c.Transactions}},
		{"known", "known transactional ids", false, []int{1, c.Transactions}},
	} {
		name := func(n int) string { return fmt.Sprintf("%d %s", n, kind.name) }
		for i, n := range kind.others {
			job := &besideOthers{transacting{engine: newEngine(c, filepath.Join(dir, fmt.Sprintf("%s-%d", kind.name, i)))}, n, kind.open}
			sides = append(sides, namedSide{name: name(n), params: "growth/latency", metric: MetricP50, side: newTurns(c, c.stage(), job)})
			if i > 0 {
				goals = append(goals, goal{id: fmt.Sprintf("growth/%s=%d", kind.name, n), what: fmt.Sprintf("median latency with %d %s", n, kind.what),
					metric: MetricP50, engine: name(n), reference: name(1), baseline: "only one of them", bound: atMost(1.5)})
			}
		}
	}
	return sides, goals
}

// perTransaction measures the cost of each ongoing transaction: memory, in bytes, and
// time to open the store again, in µs.
type perTransaction struct {
	engine *engine
	n      int
	memory float64 // of the last round
}

// measure creates a store with the transactions, closes it, and opens it again.
func (p *perTransaction) measure(ctx context.Context) (float64, error) {
	e := p.engine
	if err := errors.Join(e.close(), e.open(ctx)); err != nil {
		return 0, err
	}
	if err := e.initOthers(ctx, 0, 1, true); err != nil { // creates the transaction log
		return 0, err
	}
	alone, err := p.reopen(ctx)
	if err != nil {
		return 0, err
	}
	before := ownMemory()
	if err := e.initOthers(ctx, 1, p.n+1, true); err != nil {
		return 0, err
	}
	p.memory = max(1, float64(ownMemory()-before)/float64(p.n))
	together, err := p.reopen(ctx)
	if err != nil {
		return 0, err
	}
	if open := e.store.Transactions().Metrics().Ongoing; open != p.n+1 {
		return 0, fmt.Errorf("%d transactions are open, not %d", open, p.n+1)
	}
	return max(1e-3, float64((together-alone).Nanoseconds())/1e3/float64(p.n)), e.close()
}

// reopen closes the store and measures the time to open it.
func (p *perTransaction) reopen(ctx context.Context) (time.Duration, error) {
	err := p.engine.store.Close(ctx)
	p.engine.store = nil
	if err != nil {
		return 0, errors.Join(err, os.RemoveAll(p.engine.dir))
	}
	start := time.Now()
	err = p.engine.reopen(ctx)
	return time.Since(start), err
}

// linearSides returns sides that measure the cost of each transaction with many of them,
// and with a tenth of that number.
func linearSides(c *Config, dir string) ([]namedSide, []goal) {
	var sides []namedSide
	name := func(what string, n int) string { return fmt.Sprintf("%s, %d open", what, n) }
	few, many := max(1, c.Transactions/10), c.Transactions
	for _, n := range []int{few, many} {
		p := &perTransaction{engine: newEngine(c, filepath.Join(dir, fmt.Sprint(n))), n: n}
		sides = append(sides,
			namedSide{name: name("open", n), params: "growth/linear", metric: unitMicroseconds, side: &figure{measure: p.measure, end: p.engine.close}},
			namedSide{name: name("memory", n), params: "growth/linear", metric: unitBytes, side: derived(&p.memory)})
	}
	return sides, []goal{
		{id: "growth/memory", what: fmt.Sprintf("memory for each of %d ongoing transactions", many), metric: unitBytes,
			engine: name("memory", many), reference: name("memory", few), baseline: counted(few, "ongoing transaction"), bound: atMost(1.5)},
		{id: "growth/start", what: fmt.Sprintf("startup time for each of %d ongoing transactions", many), metric: unitMicroseconds,
			engine: name("open", many), reference: name("open", few), baseline: counted(few, "ongoing transaction"), bound: atMost(1.5)},
	}
}

// transactionAllocations counts the allocations of a transaction over two partitions. The
// batches are in memory of the caller.
func transactionAllocations(c *Config, dir string) *figure {
	config := *c
	config.Partitions = 2
	e := newEngine(&config, dir)
	const id = "bench"
	var build batch.Builder
	var buffer []byte
	var p batch.Producer
	value, now := valueOf(c.RecordBytes), time.Now().UnixMilli()
	once := func(ctx context.Context) (err error) {
		for _, tp := range e.partitions {
			build.Reset(buffer[:0], batch.BuilderOptions{Producer: p, LeaderEpoch: batch.None, Transactional: true})
			build.Add(now, nil, value)
			if buffer, err = build.Finish(); err != nil {
				return err
			}
			if _, err = e.store.Append(ctx, tp, buffer, oncelog.AppendOptions{NoWait: true, TransactionalID: id}); err != nil {
				return err
			}
		}
		p, err = e.store.Transactions().End(ctx, id, p, txn.EndOptions{Commit: true, TV2: true})
		return err
	}
	return &figure{
		make: func(ctx context.Context) (err error) {
			if err = e.open(ctx); err == nil {
				p, err = e.store.Transactions().InitProducerID(ctx, id, txn.InitOptions{})
			}
			return err
		},
		measure: func(ctx context.Context) (float64, error) {
			return allocations(countedOps, func() error { return once(ctx) })
		},
		end: e.close,
	}
}
