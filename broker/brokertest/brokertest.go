// Package brokertest runs a real broker in the process of a test, for programs that use Kafka:
//
//	func TestBilling(t *testing.T) {
//		b := brokertest.Start(t, "orders", "bills")
//		client, err := kgo.NewClient(kgo.SeedBrokers(b.Addr()))
//		…
//		b.Kill() // as with kill -9; the client reconnects
//	}
//
// The broker is ready in milliseconds, listens on a free port, keeps its data in memory, and ends
// with the test. Transactions, consumer groups and durability work as in production: Restart,
// Kill and LosePower show what a program does when its broker stops.
package brokertest

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
)

// Broker is a broker of a test. All methods are safe for concurrent use. They fail the test if
// something goes wrong.
type Broker struct {
	t       testing.TB
	dir     string
	options broker.Options
	address string

	mu sync.Mutex // held while the broker stops and starts
	// Guarded by mu.
	fs     *oncelog.MemFS // nil: the data is on disk
	store  *oncelog.Store
	broker *broker.Broker
}

// Start starts a broker in memory, with topics of one partition. Clients may create others, or
// have them created by naming them.
func Start(t testing.TB, topics ...string) *Broker {
	t.Helper()
	return StartWith(t, "", broker.Options{AutoCreateTopics: true}, topics...)
}

// StartWith starts a broker with options. dir is a directory for the data, such as t.TempDir(); "":
// in memory. Topics have o.Partitions partitions.
func StartWith(t testing.TB, dir string, o broker.Options, topics ...string) *Broker {
	t.Helper()
	b := &Broker{t: t, dir: dir, options: o}
	if dir == "" {
		b.dir, b.fs = "data", oncelog.NewMemFS()
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	t.Cleanup(b.stop)
	b.startLocked()
	b.address = b.broker.Addr()
	for _, name := range topics {
		if err := b.store.CreateTopic(context.Background(), name, oncelog.TopicConfig{Partitions: max(o.Partitions, 1), Cleanup: oncelog.CleanupDelete}); err != nil {
			t.Fatalf("create topic %s: %v", name, err)
		}
	}
	return b
}

// Addr returns the address of the broker, which stays the same.
func (b *Broker) Addr() string { return b.address }

// Store returns the store of the running broker, with which a test can look at records and
// offsets without a client. After a restart there is another one.
func (b *Broker) Store() *oncelog.Store {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.store
}

// Restart stops the broker cleanly and starts it again.
func (b *Broker) Restart() {
	b.t.Helper()
	b.mu.Lock()
	defer b.mu.Unlock()
	b.stopLocked()
	b.startLocked()
}

// Kill ends the broker as kill -9 does, and starts it again: clients lose their connections, and
// everything that was acknowledged is there. The data must be in memory.
func (b *Broker) Kill() {
	b.t.Helper()
	b.crash((*oncelog.MemFS).KillClone)
}

// LosePower ends the broker as a power loss does, and starts it again. What was acknowledged at
// oncelog.DurabilityFsync, the default, is there. The data must be in memory.
func (b *Broker) LosePower() {
	b.t.Helper()
	b.crash(func(fs *oncelog.MemFS) *oncelog.MemFS { return fs.CrashClone(oncelog.CrashOptions{}) })
}

func (b *Broker) crash(survives func(*oncelog.MemFS) *oncelog.MemFS) {
	b.t.Helper()
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.fs == nil {
		b.t.Fatal("only a broker in memory can crash in the process of its test")
	}
	now, cancel := context.WithCancel(context.Background())
	cancel()
	if err := b.broker.Close(now); err != nil { // no client gets an answer any more
		b.t.Fatalf("end the broker: %v", err)
	}
	left := survives(b.fs)
	if err := b.store.Close(context.Background()); err != nil { // nothing of this is in left
		b.t.Fatalf("free the old store: %v", err)
	}
	b.fs = left
	b.startLocked()
}

func (b *Broker) startLocked() {
	b.t.Helper()
	o := b.options
	if b.fs != nil {
		o.Store.FS = b.fs
	}
	if b.address != "" {
		o.Listen = b.address
	}
	var err error
	if b.store, err = oncelog.Open(b.dir, o.Store); err != nil {
		b.t.Fatalf("open the store: %v", err)
	}
	if b.broker, err = broker.New(b.store, o); err != nil {
		b.t.Fatalf("start the broker: %v", err)
	}
}

// stopMax is how long clients that still work keep a broker from stopping.
const stopMax = 5 * time.Second

func (b *Broker) stopLocked() {
	b.t.Helper()
	if b.broker == nil { // it did not start
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), stopMax)
	defer cancel()
	if err := b.broker.Close(ctx); err != nil {
		b.t.Errorf("stop the broker: %v", err)
	}
	if err := b.store.Close(context.Background()); err != nil {
		b.t.Errorf("close the store: %v", err)
	}
}

func (b *Broker) stop() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.stopLocked()
}
