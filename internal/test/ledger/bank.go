package ledger

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/txn"
)

// Observer gets what happens in a Bank. Any goroutine may call its methods.
type Observer interface {
	// Note keeps a promise for the later calls of Open.
	Note(Promise)
	// Count counts a situation that was reached.
	Count(what string, n int)
	// Failed gets an error that only an accident explains. No accident explains ErrBroken.
	Failed(who string, err error)
}

// Promise is an answer of the store that must stay true. It can be encoded as JSON.
type Promise struct {
	Kind promiseKind
	Job  int64 `json:",omitempty"`

	// The rest is for calls that have only read.
	Steps []step  `json:",omitempty"`
	After []int64 `json:",omitempty"` // jobs whose commits had returned before the call began
	End   int64   `json:",omitempty"` // of the events, after the call had returned
}

type promiseKind string

const (
	committed    promiseKind = "acknowledged commits"
	notCommitted promiseKind = "definite failures"
	queued       promiseKind = "acknowledged inputs"
	lookedUp     promiseKind = "lookups"
	listed       promiseKind = "rows of Each"
	onlyRead     promiseKind = "transactions that only read"
	refused      promiseKind = "errors of functions"
)

// Bank is the ledger in an open store.
type Bank struct {
	store    *oncelog.Store
	observer Observer
	tables   map[string]*oncelog.Table
	events   *oncelog.Partition

	mu      sync.Mutex
	writers [rows]int64 // for each row the job whose commit has returned last, or 0
}

// Open aborts the ongoing transactions, and checks the store against the promises of all earlier banks. It then creates the
// accounts unless they exist. No other bank may run in the store. Close the result.
func Open(ctx context.Context, s *oncelog.Store, promises []Promise, observer Observer) (_ *Bank, err error) {
	b := &Bank{store: s, observer: observer, tables: map[string]*oncelog.Table{}}
	defer func() {
		if err != nil {
			b.Close()
		}
	}()
	for _, d := range s.Transactions().List(txn.Filter{States: []txn.State{txn.Ongoing}}) {
		if err := s.Transactions().Abort(ctx, d.TransactionalID); err != nil && !errors.Is(err, txn.ErrInvalidState) {
			return nil, err
		}
	}
	for _, name := range Tables {
		if b.tables[name], err = s.OpenTable(ctx, name); err != nil {
			return nil, err
		}
	}
	if b.events, err = s.Find(oncelog.TopicPartition{Topic: eventsTopic}); err != nil {
		return nil, err
	}
	if _, err := b.check(ctx, promises); err != nil {
		return nil, err
	}
	err = s.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error {
		a := newAttempt(job{ID: newID(), Kind: opening}, b.in(ctx, tx))
		return errors.Join(a.run(), a.report())
	})
	return b, err
}

// Close closes the tables.
func (b *Bank) Close() {
	for _, t := range b.tables {
		t.Close()
	}
}

// Load is the size of a Run.
type Load struct {
	Callers int // goroutines that call Transact; each eighth has a producer of its own
	Workers int // of the tellers
	Clerks  int // workers of the pool
	Steps   int // how often each goroutine acts; 0: until the context ends

	HasState bool          // The tellers have a Load, so they return ErrConflict and are called again.
	Hold     time.Duration // how long the first foreign transaction stays ongoing; 0: a few milliseconds
}

// Run runs the workload until its steps are done or ctx ends.
func (b *Bank) Run(ctx context.Context, load Load) {
	serving, stop := context.WithCancel(ctx)
	var servers, clients sync.WaitGroup
	for _, d := range desks {
		servers.Go(func() {
			b.serve(serving, "the "+d.group, func() error { return b.runPipeline(serving, d, load, false) })
		})
	}
	servers.Go(func() { b.serve(serving, "the pool", func() error { return b.runPool(serving, load.Clerks) }) })
	start := func(who string, act func(*client, context.Context) error) {
		c := &client{Bank: b, who: who, hold: load.Hold}
		clients.Go(func() { c.repeat(ctx, load.Steps, act) })
	}
	for i := range load.Callers {
		if i%8 == 1 {
			start("Producer.Transact", (*client).requestByHand)
		} else {
			start("Store.Transact", (*client).request)
		}
	}
	start("the feeder", (*client).feed)
	start("the feeder of the small pipelines", (*client).feedDesks)
	start("the plain producer", (*client).overwrite)
	start("the foreign transaction", (*client).interfere)
	start("Table.Get", (*client).lookUpSome)
	start("Table.Each", (*client).list)
	start("the maintenance", (*client).maintain)
	clients.Wait()
	stop()
	servers.Wait()
}

// Finish lets the pipelines and the pool handle all their input, and checks the store again. promises returns all so far.
func (b *Bank) Finish(ctx context.Context, promises func() []Promise) error {
	for _, d := range desks {
		if err := b.runPipeline(ctx, d, Load{Workers: 4}, true); err != nil {
			return err
		}
	}
	serving, stop := context.WithTimeout(ctx, time.Minute)
	defer stop()
	var watcher sync.WaitGroup
	watcher.Go(func() {
		defer stop()
		for ; serving.Err() == nil; pause(serving, 10) {
			if backlog, err := b.store.QueueBacklog(serving, poolGroup, tasksTopic); err == nil && backlog == 0 {
				return
			}
		}
	})
	err := b.runPool(serving, 4)
	stop()
	watcher.Wait()
	if err != nil {
		return err
	}
	r, err := b.check(ctx, promises())
	if err != nil {
		return err
	}
	if r.waiting > 0 {
		return brokenf("%d records of the inputs have had no effect in the end", r.waiting)
	}
	for kind, n := range r.jobs {
		b.observer.Count(string(kind), n)
	}
	return nil
}

// pause waits for n ticks of a millisecond. Goroutines on a simulated clock run at the same time only if they wake at the
// same instant.
func pause(ctx context.Context, n int) {
	now := time.Now()
	timer := time.NewTimer(now.Truncate(time.Millisecond).Add(time.Duration(n) * time.Millisecond).Sub(now))
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
}

// failurePause is the number of ticks for which a goroutine waits after an error.
const failurePause = 100

// judge reports an error, unless the end of ctx explains it. It reports whether there is an error.
func (b *Bank) judge(ctx context.Context, who string, err error) bool {
	if err == nil {
		return false
	}
	if errors.Is(err, errImpossible) {
		err = brokenf("an error from outdated values was returned: %v", err)
	}
	if errors.Is(err, ErrBroken) || ctx.Err() == nil {
		b.observer.Failed(who, err)
	}
	return true
}

// serve calls run until ctx ends.
func (b *Bank) serve(ctx context.Context, who string, run func() error) {
	for ctx.Err() == nil {
		if b.judge(ctx, who, run()) {
			pause(ctx, failurePause)
		}
	}
}

func (b *Bank) runPool(ctx context.Context, workers int) error {
	o := oncelog.PoolOptions{Queue: oncelog.QueueOptions{Group: poolGroup, Topic: tasksTopic, DeliveryLimit: 30_000}, Workers: workers}
	o.Backoff = func(int) time.Duration {
		b.judge(ctx, "the pool", errors.New("an attempt of a job has counted as failed"))
		return time.Millisecond
	}
	var seen sync.Map
	return b.store.RunPool(ctx, o, func(ctx context.Context, d *oncelog.Delivery, tx *oncelog.Txn) error {
		if _, isRepeated := seen.LoadOrStore(string(d.Value), nil); isRepeated {
			b.observer.Count("jobs repeated by the pool", 1)
		}
		return handle(&d.Record, b.in(ctx, tx), false)
	})
}

// lookups makes lookups with the context of a function.
type lookups struct {
	ctx    context.Context
	tables map[string]*oncelog.Table
}

func (l lookups) LookUp(table string, key []byte) ([]byte, error) {
	return l.tables[table].Get(l.ctx, key)
}

type outputAccess struct {
	lookups
	*oncelog.Output
}

// txnAccess gives a Txn the methods of an Output.
type txnAccess struct {
	lookups
	tx *oncelog.Txn
}

func (b *Bank) in(ctx context.Context, tx *oncelog.Txn) access {
	return txnAccess{lookups{ctx, b.tables}, tx}
}

func (a txnAccess) Get(table string, key []byte) ([]byte, error) {
	return a.tx.Get(a.ctx, a.tables[table], key)
}

func (a txnAccess) Put(table string, key, value []byte) error {
	return a.tx.Put(a.ctx, a.tables[table], key, value)
}

func (a txnAccess) Send(topic string, m oncelog.Message) error {
	_, err := a.tx.Send(a.ctx, topic, m)
	return err
}

func (b *Bank) note(p Promise) {
	b.observer.Note(p)
	b.observer.Count(string(p.Kind), 1)
}

// noteCommit follows the return of a commit with these steps.
func (b *Bank) noteCommit(id int64, steps []step) {
	b.note(Promise{Kind: committed, Job: id})
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, s := range steps {
		if s.IsPut {
			b.writers[s.Row] = id
		}
	}
}

func (b *Bank) lastWriters() [rows]int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.writers
}

// noteReads follows the return of a call that has only read. writers are the last ones from before that call.
func (b *Bank) noteReads(kind promiseKind, writers [rows]int64, steps ...step) error {
	offsets, err := b.events.Offsets()
	if err != nil {
		return err
	}
	p := Promise{Kind: kind, Steps: steps, End: offsets.LogEnd}
	for _, s := range steps {
		if id := writers[s.Row]; id != 0 && !slices.Contains(p.After, id) {
			p.After = append(p.After, id)
		}
	}
	b.note(p)
	return nil
}

// fickleContext lets other goroutines run when the store looks at it, and may end at such a moment.
type fickleContext struct {
	context.Context
	cancel    context.CancelFunc
	looksLeft atomic.Int64 // It ends when this reaches 0.
}

func (c *fickleContext) look() {
	if c.looksLeft.Add(-1) == 0 {
		c.cancel()
	}
	dawdle()
}

func (c *fickleContext) Done() <-chan struct{} {
	c.look()
	return c.Context.Done()
}

func (c *fickleContext) Err() error {
	c.look()
	return c.Context.Err()
}

// newFickleContext returns the context of one request. A quarter of them end by themselves.
func newFickleContext(parent context.Context) *fickleContext {
	c := new(fickleContext)
	switch rand.IntN(8) {
	case 0:
		c.Context, c.cancel = context.WithTimeout(parent, rand.N(2*time.Millisecond))
	case 1:
		c.looksLeft.Store(1 + rand.Int64N(40))
		fallthrough
	default:
		c.Context, c.cancel = context.WithCancel(parent)
	}
	return c
}
