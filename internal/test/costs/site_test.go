package costs

import (
	"context"
	"fmt"
	"net"
	"runtime"
	"runtime/metrics"
	"strconv"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/internal/test/costs/counter"
)

const (
	dir    = "data"
	orders = "orders" // the topic that the shapes fill
	bills  = "bills"  // a topic with one partition, which is the same in every shape
	day    = 24 * time.Hour
)

var (
	ctx   = context.Background()
	first = oncelog.TopicPartition{Topic: orders}
	value = make([]byte, 100)
)

// check ends an operation at an error. The test reports the panic as a failure of that row.
func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

// catch returns the error with which check has ended f. Other panics continue.
func catch(f func()) (err error) {
	defer func() {
		cause := recover()
		_, isFault := cause.(runtime.Error)
		err, _ = cause.(error)
		if isFault || (cause != nil && err == nil) {
			panic(cause)
		}
	}()
	f()
	return nil
}

// expect ends an operation that has not done its work, because its counts would mean nothing.
func expect[T comparable](what string, got, want T) {
	if got != want {
		panic(fmt.Errorf("%s: %v, want %v", what, got, want))
	}
}

// client uses a store. Its helpers allocate nothing once they have been used.
type client struct {
	store *oncelog.Store

	builder             batch.Builder
	batch               batch.Batch
	key                 []byte
	appended            int
	plain, transactions *oncelog.Producer
}

// append appends a batch with one record, which has one of 50 keys.
func (c *client) append(tp oncelog.TopicPartition, at time.Time, value []byte, o oncelog.AppendOptions) {
	c.appended++
	c.key = strconv.AppendInt(c.key[:0], int64(c.appended%50), 10)
	c.builder.Reset(c.batch[:0], batch.Plain)
	c.builder.Add(at.UnixMilli(), c.key, value)
	c.batch = must(c.builder.Finish())
	must(c.store.Append(ctx, tp, c.batch, o))
}

// appendOne appends an order, and waits for its flush.
func (c *client) appendOne() { c.append(first, time.Now(), value, oncelog.AppendOptions{}) }

// producer returns the client's producer without transactions.
func (c *client) producer() *oncelog.Producer {
	if c.plain == nil {
		c.plain = must(c.store.NewProducer(ctx, oncelog.ProducerOptions{}))
	}
	return c.plain
}

// begin begins a transaction of the client's transactional producer.
func (c *client) begin() *oncelog.Txn {
	if c.transactions == nil {
		c.transactions = must(c.store.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: "client"}))
	}
	return must(c.transactions.Begin(ctx))
}

var message = oncelog.Message{Key: []byte("key"), Value: value}

// write sends an order and a bill, and returns the transaction.
func write(tx *oncelog.Txn) *oncelog.Txn {
	must(tx.SendTo(ctx, first, message))
	must(tx.Send(ctx, bills, message))
	return tx
}

// commit commits an order, a bill and an offset.
func (c *client) commit() {
	tx := write(c.begin())
	check(tx.SendOffsets(ctx, "billing", oncelog.OffsetCommit{Partition: first, Offset: 1}))
	check(tx.Commit(ctx))
}

// site is a store in a bubble of package synctest, on which one operation is counted.
type site struct {
	client
	disk   *disk
	sample *sample
	role   role
	cost   *counts // nil until the operation has been counted

	node   *cluster.Node  // nil unless the store of a node is open
	broker *broker.Broker // nil unless a broker serves the store
	conn   net.Conn       // to the broker
	frame  []byte         // the last request or response
}

// A role is the way in which a site uses its store.
type role int

const (
	asLibrary role = iota
	asBroker
	asNode // of a cluster with one node
)

// storeOptions has the defaults, except for smaller buffers, which keep the suite fast, and for the limits that
// would depend on the machine. With parallel recovery, the scheduler would decide how many buffers are allocated.
func storeOptions(d *disk) oncelog.Options {
	return oncelog.Options{FS: d, JournalBytes: 8 << 20, MemoryBytes: 8 << 20, RecoveryParallelism: 1, OpenSegmentsMax: 128}
}

func (s *site) open() {
	if s.role != asNode {
		o := storeOptions(s.disk)
		o.TailBytes = 1 << 20 // A node refuses this option.
		s.client = client{store: must(oncelog.Open(dir, o))}
		if s.role == asBroker {
			s.serve()
		}
		return
	}
	l := newPipeListener()
	s.node = must(cluster.Open(dir, cluster.Options{Peers: map[int32]string{0: l.Addr().String()}, Listener: l, Store: storeOptions(s.disk)}))
	limited, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	s.client = client{store: must(leadingStore(limited, s.node))}
}

// leadingStore waits until a node leads, and returns its store, which serves until the term ends.
func leadingStore(ctx context.Context, n *cluster.Node) (store *oncelog.Store, err error) {
	err = n.Lead(ctx, func(_ context.Context, s *oncelog.Store) error {
		store = s
		return nil
	})
	return store, err
}

// close closes the store if it is open.
func (s *site) close() {
	store, node, server := s.store, s.node, s.broker
	s.node, s.broker = nil, nil
	if server != nil {
		check(s.conn.Close())
		check(server.Close(ctx))
	}
	if node != nil {
		check(node.Close(ctx))
	} else if store != nil {
		check(store.Close(ctx))
	}
	s.store = nil
}

// kill leaves the files as the end of the process would.
func (s *site) kill() {
	synctest.Wait()
	left := s.disk.KillClone()
	s.close()
	s.disk = &disk{MemFS: left}
}

// start opens the store, uses it as its shape demands, and waits until the work that follows a start is done.
func (s *site) start() {
	s.open()
	s.append(oncelog.TopicPartition{Topic: bills}, time.Now(), value, oncelog.AppendOptions{}) // This creates the journal.
	s.sample.use(&s.client)
	sleep(time.Minute)
	if s.role == asNode {
		sleep(2 * time.Minute) // A node checks all its partitions once.
	}
}

// sleep lets simulated time pass. It adds an odd amount, because timers that end at the same instant run in random order.
func sleep(d time.Duration) { time.Sleep(d + 137*time.Millisecond) }

// count counts what f does, and the background work that is ready when f returns.
func (s *site) count(f func()) {
	synctest.Wait()
	var before, after counts
	s.addMetrics(&before)
	s.addWork(&before)
	store := s.store
	f()
	synctest.Wait()
	s.addWork(&after)
	if s.store != store {
		before[fetches], before[reads] = 0, 0 // Each store counts from its start.
	}
	s.addMetrics(&after)
	s.cost = new(after.minus(before))
	if isRace { // The detector makes sync.Pool drop values at random.
		s.cost[allocs], s.cost[allocated] = unknown, unknown
	}
}

// repeat counts n calls of f. It leaves out one earlier call, which creates what all calls need.
func (s *site) repeat(n int, f func()) {
	f()
	s.count(func() {
		for range n {
			f()
			synctest.Wait() // Otherwise the scheduler would decide how many calls share their background work.
		}
	})
}

// countWithMinutes counts what f does, and all background work of the following minutes.
func (s *site) countWithMinutes(minutes time.Duration, f func()) {
	var slept time.Duration
	s.count(func() {
		f()
		began := time.Now()
		sleep(minutes * time.Minute)
		slept = time.Since(began)
	})
	s.cost[micros] -= slept.Microseconds()
}

func (s *site) addMetrics(c *counts) {
	if s.store != nil {
		m := s.store.Metrics()
		c[fetches] += m.Fetches
		c[reads] += m.Reads
	}
}

// goroutinesCreated includes the goroutine that each call of a timer's function gets.
var goroutinesCreated = []metrics.Sample{{Name: "/sched/goroutines-created:goroutines"}}

func (s *site) addWork(c *counts) {
	metrics.Read(goroutinesCreated)
	c[wakeups] += counter.Waits + int64(goroutinesCreated[0].Value.Uint64())
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	c[allocs] += int64(m.Mallocs)
	c[allocated] += int64(m.TotalAlloc) - s.disk.mapped.Load()
	c[statements] += counter.Statements
	c[micros] += time.Now().UnixMicro()
	s.disk.addTo(c)
}
