package oncelog

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/txn"
)

// Message is a record to send. Key, Value and Headers are copied.
type Message struct {
	Key       []byte // nil: null; records with the same key go to the same partition
	Value     []byte // nil: null, which deletes the key in a compacted topic
	Headers   []batch.RecordHeader
	Timestamp time.Time // zero: now
}

// ProducerOptions of NewProducer. The zero value creates an idempotent producer.
type ProducerOptions struct {
	// TransactionalID makes the producer transactional. It identifies the producer over
	// restarts: a newer producer with the same id fences this one.
	TransactionalID string
	// TransactionTimeout is how long a transaction may take. Then it is aborted and the
	// producer is fenced. 0: one minute.
	TransactionTimeout time.Duration
	// TwoPhase lets transactions commit together with those of a database; see Txn.Prepare. The
	// producer needs a TransactionalID, and must call Resolve before its first transaction.
	TwoPhase bool
	// Durability requires a stronger level than that of the topics for Wait, Flush and Commit.
	Durability Durability
	// BatchBytes is the size of the uncompressed records in a batch at which it is appended, or
	// less if the topic does not accept such a batch. 0: 64 KiB. Each partition has at most one
	// incomplete batch.
	BatchBytes int
	// Linger is how long a record waits for others to fill its batch. 0: 5 ms; below 0: it does
	// not wait, and each record is a batch.
	Linger           time.Duration
	Compression      batch.Codec
	CompressionLevel int // 0: Kafka's default
}

const (
	defaultBatchBytes = 64 << 10
	defaultLinger     = 5 * time.Millisecond
)

// Producer sends records in batches. Each record is stored once, in the order in which the
// records were sent to its partition. It is safe for concurrent use.
//
// Without a transactional id, call Send, and then Flush or Ack.Wait before you rely on the
// records. With one, call Begin, then Send, and Commit or Abort of the transaction.
//
// In steady state a batch costs one small allocation, and a transaction another.
type Producer struct {
	store   *Store
	o       ProducerOptions
	created time.Time

	// gate is held for reading while records are added. Ending a transaction and Close hold it
	// for writing, because no records may be added meanwhile.
	gate     sync.RWMutex
	identity batch.Producer
	txn      *Txn  // the last one
	failed   error // fatal: every call returns it
	closed   bool
	conflict atomic.Pointer[conflict]
	touched  atomic.Bool // the transaction may have reached a log
	idTaken  atomic.Bool // a partition has a foreign epoch for the producer id, so Begin gets a new one

	twoPhase  twoPhase
	accepting accepting

	enlisting sync.Mutex       // guards the next two, which are kept to reuse their memory
	joining   []TopicPartition // partitions that enlist adds to the transaction
	joined    []*accumulator   // their accumulators

	recent atomic.Pointer[accumulator] // of the last record: the next one often goes there too

	mu           sync.Mutex // guards the accumulators and the partitioner
	accumulators map[TopicPartition]*accumulator
	order        []*accumulator // the same accumulators, in the order of their creation
	partitioner  partitioner

	linger atomic.Pointer[time.Timer] // nil until arm needs it
	armed  atomic.Bool
	ctx    context.Context // of the work of the timer; ends with Close
	cancel context.CancelFunc
}

// NewProducer creates a producer. Close it. With a transactional id it fences the producer that
// used the id before: an ongoing transaction of that one is aborted, and a decided one is
// completed first. Options.Transactions.Events receives an event for an aborted transaction
// before NewProducer returns (txn.EventFenced). A prepared transaction is never aborted: a producer
// with TwoPhase takes it over, and any other one is refused.
//
// Errors: ErrInvalidOptions; txn.ErrInvalidTimeout; ErrPrepared; ErrFeatureLevel; ErrReadOnly; ErrClosed; those of
// Transactions().InitProducerID.
func (s *Store) NewProducer(ctx context.Context, o ProducerOptions) (*Producer, error) {
	switch {
	case o.BatchBytes < 0:
		return nil, fmt.Errorf("%w: BatchBytes is %d", ErrInvalidOptions, o.BatchBytes)
	case o.Durability > DurabilityFsync:
		return nil, fmt.Errorf("%w: Durability is %d, want DurabilityFsync or DurabilityOS", ErrInvalidOptions, o.Durability)
	case o.Compression > batch.CodecZstd:
		return nil, fmt.Errorf("%w: Compression is %d, want one of batch.Codec…", ErrInvalidOptions, o.Compression)
	case o.TwoPhase && o.TransactionalID == "":
		return nil, fmt.Errorf("%w: TwoPhase needs a TransactionalID", ErrInvalidOptions)
	case o.BatchBytes == 0:
		o.BatchBytes = defaultBatchBytes
	}
	if o.Linger == 0 {
		o.Linger = defaultLinger
	}
	p := &Producer{store: s, o: o, created: time.Now(), accumulators: map[TopicPartition]*accumulator{}}
	p.partitioner = partitioner{store: s, sticky: map[string]*stickiness{}}
	var err error
	if p.transactional() {
		p.identity, err = s.Transactions().InitProducerID(ctx, o.TransactionalID, txn.InitOptions{Timeout: o.TransactionTimeout, Wait: true, TwoPhase: o.TwoPhase})
	} else {
		p.identity, err = s.Transactions().NewProducerID(ctx)
	}
	if err != nil {
		return nil, fmt.Errorf("new producer: %w", err)
	}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	if !p.transactional() {
		s.producers.add(p)
	}
	return p, nil
}

func (p *Producer) transactional() bool { return p.o.TransactionalID != "" }

// ID returns the producer's id and epoch.
func (p *Producer) ID() batch.Producer {
	p.gate.RLock()
	defer p.gate.RUnlock()
	return p.identity
}

// Send adds a record to the batch of its partition. The key determines the partition; records
// without a key fill one partition after the other. The Ack and Flush return whether the record
// was stored.
//
// An error means that this record was not added: ErrUnknownPartition, ErrInternalTopic,
// ErrTxnNeeded, ErrClosed, the error of ctx; and ErrNoSpace while there is no space for the
// previous batch.
func (p *Producer) Send(ctx context.Context, topic string, m Message) (Ack, error) {
	if p.transactional() {
		return Ack{}, ErrTxnNeeded
	}
	return p.send(ctx, nil, topic, nil, &m)
}

// SendTo sends a record to a given partition.
func (p *Producer) SendTo(ctx context.Context, tp TopicPartition, m Message) (Ack, error) {
	if p.transactional() {
		return Ack{}, ErrTxnNeeded
	}
	return p.send(ctx, nil, "", &tp, &m)
}

func (p *Producer) send(ctx context.Context, t *Txn, topic string, to *TopicPartition, m *Message) (Ack, error) {
	if err := ctx.Err(); err != nil {
		return Ack{}, err
	}
	if err := p.rlock(ctx); err != nil {
		return Ack{}, err
	}
	defer p.gate.RUnlock()
	if err := p.usable(t); err != nil {
		return Ack{}, err
	}
	l, err := p.accumulator(topic, to, m)
	if err != nil {
		return Ack{}, err
	}
	a, err := l.add(ctx, m, p.identity)
	if err != nil {
		return a, err
	}
	if p.o.Linger > 0 || !l.idle() {
		p.arm()
	}
	return a, nil
}

// arm starts the timer that appends incomplete batches. With Linger below 0 it is needed if a
// batch could not be appended at once.
//
// The timer is not created in advance. The runtime can keep a stopped timer until the time for which it was
// set, and the timer would keep the producer in memory for as long.
func (p *Producer) arm() {
	if p.armed.Load() || p.armed.Swap(true) {
		return
	}
	delay := cmp.Or(max(p.o.Linger, 0), defaultLinger)
	if timer := p.linger.Load(); timer != nil {
		timer.Reset(delay)
		return
	}
	p.linger.Store(time.AfterFunc(delay, p.lingered))
}

// usable returns why nothing can be sent, in t if that is not nil.
func (p *Producer) usable(t *Txn) error {
	switch {
	case p.closed:
		return &producerError{fmt.Errorf("producer: %w", ErrClosed), p}
	case p.failed != nil:
		return p.failed
	case t == nil || t.state == txnOpen && p.txn == t:
		return nil
	case t.state == txnPrepared:
		return errSendPrepared
	case t.state == txnPreparing:
		return errMaybePrepared
	}
	return ErrTxnEnded
}

// fail makes the producer unusable after a fatal error.
func (p *Producer) fail(err error) error {
	p.failed = &producerError{fmt.Errorf("producer of %q: %w", p.o.TransactionalID, err), p}
	return p.failed
}

// accumulator returns the accumulator for a record. It creates it if necessary.
func (p *Producer) accumulator(topic string, to *TopicPartition, m *Message) (*accumulator, error) {
	l := p.recent.Load()
	if l != nil && to != nil && l.TopicPartition == *to {
		return l, nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	var tp TopicPartition
	var err error
	if to != nil {
		tp = *to
	} else if tp, err = p.partitioner.choose(topic, m.Key, sizeOf(m), p.o.BatchBytes); err != nil {
		return nil, err
	}
	if l != nil && l.TopicPartition == tp {
		return l, nil
	}
	if l = p.accumulators[tp]; l == nil {
		if _, err := p.store.writable(tp); err != nil {
			return nil, err
		}
		l = &accumulator{TopicPartition: tp, producer: p, at: &Partition{store: p.store, name: tp}, identity: batch.NoProducer}
		p.accumulators[tp] = l
		p.order = append(p.order, l)
	}
	p.recent.Store(l)
	return l, nil
}

// all returns the accumulators. None is ever removed.
func (p *Producer) all() []*accumulator {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.order
}

// lingered appends the batches whose time is over.
func (p *Producer) lingered() {
	p.gate.RLock()
	defer p.gate.RUnlock()
	p.armed.Store(false)
	if p.closed {
		return
	}
	p.enlist(p.ctx)
	again := false
	for _, l := range p.all() {
		again = l.flush(p.ctx) != nil && !l.idle() || again
	}
	if again {
		p.arm()
	}
}

// Flush waits until everything sent before is visible and has its durability level.
//
// Errors: the first loss since the last Flush; ErrOutcomeUnknown with the reason for records
// that are still to be appended: call Flush again; that of ctx.
func (p *Producer) Flush(ctx context.Context) error {
	if err := p.rlock(ctx); err != nil {
		return err
	}
	defer p.gate.RUnlock()
	if err := p.usable(nil); err != nil {
		return err
	}
	return p.flush(ctx)
}

func (p *Producer) flush(ctx context.Context) error {
	p.enlist(ctx)
	accumulators, errs := p.all(), error(nil)
	for _, l := range accumulators {
		if err := l.flush(ctx); err != nil && !l.idle() { // the errors of lost batches are returned below
			errs = errors.Join(errs, pendingError(err))
		}
	}
	for _, l := range accumulators {
		errs = errors.Join(errs, l.await(ctx))
	}
	return errs
}

// Close sends the remaining records and closes the producer. It aborts an ongoing transaction,
// unless that is prepared.
// Errors: those of Flush, Commit and Abort. After an error it can be called again.
func (p *Producer) Close(ctx context.Context) error {
	if err := p.lock(ctx); err != nil {
		return err
	}
	defer p.gate.Unlock()
	p.closed = true
	if timer := p.linger.Load(); timer != nil {
		timer.Stop()
	}
	p.cancel()
	if p.txn != nil {
		p.txn.followRequest()
	}
	switch t := p.txn; {
	case p.failed != nil:
		return nil
	case t != nil && t.state != txnPrepared && !t.decided.Load():
		return t.endAsRequested(ctx)
	case p.transactional():
		return nil
	}
	return p.flush(ctx)
}

// lock locks the gate for writing, unless ctx ends before. Another goroutine may hold it while
// it waits for a partition that is not available.
func (p *Producer) lock(ctx context.Context) error { return wait.Lock(ctx, &p.gate) }

// rlock locks the gate for reading.
func (p *Producer) rlock(ctx context.Context) error {
	if p.gate.TryRLock() {
		return nil
	}
	return wait.Lock(ctx, reading{&p.gate})
}

// reading is the gate as a lock for reading.
type reading struct{ gate *sync.RWMutex }

func (r reading) Lock()         { r.gate.RLock() }
func (r reading) TryLock() bool { return r.gate.TryRLock() }
func (r reading) Unlock()       { r.gate.RUnlock() }

// partitioner chooses partitions as Kafka's producers do. Records with a key go to a partition
// by the hash of the key, so that a key stays in its partition as long as the number of
// partitions does not change. Records without a key go to one partition until a batch is full,
// and then to another. Its methods are called with the lock of the producer held.
type partitioner struct {
	store  *Store
	sticky map[string]*stickiness
}

// stickiness is the current partition for records without a key of one topic.
type stickiness struct {
	nth  int // partition of the topic
	left int // bytes until the partition changes
}

// choose returns the partition for a record of about size bytes. batchBytes is how much goes to
// one partition before the next.
func (p *partitioner) choose(topic string, key []byte, size, batchBytes int) (TopicPartition, error) {
	n := p.store.catalog.Width(topic)
	if n == 0 {
		return TopicPartition{}, fmt.Errorf("%w: topic %q", ErrUnknownPartition, topic)
	}
	nth := 0
	switch {
	case key != nil:
		nth = int(murmur2(key)&0x7fffffff) % n
	case n > 1:
		s := p.sticky[topic]
		if s == nil {
			s = &stickiness{nth: rand.IntN(n), left: batchBytes}
			p.sticky[topic] = s
		}
		if s.left <= 0 {
			s.nth, s.left = s.nth+1+rand.IntN(n-1), batchBytes
		}
		s.left -= size
		nth = s.nth % n
	}
	tp, found := p.store.catalog.Nth(topic, nth)
	if !found { // the topic was deleted meanwhile, and created again with fewer partitions
		return TopicPartition{}, fmt.Errorf("%w: topic %q", ErrUnknownPartition, topic)
	}
	return tp, nil
}

// murmur2 is the hash of Kafka's clients: 32 bits, with their seed.
func murmur2(key []byte) uint32 {
	const seed, m, r = 0x9747b28c, 0x5bd1e995, 24
	h := uint32(seed) ^ uint32(len(key))
	for ; len(key) >= 4; key = key[4:] {
		k := binary.LittleEndian.Uint32(key) * m
		k = (k ^ k>>r) * m
		h = h*m ^ k
	}
	switch len(key) {
	case 3:
		h ^= uint32(key[2]) << 16
		fallthrough
	case 2:
		h ^= uint32(key[1]) << 8
		fallthrough
	case 1:
		h = (h ^ uint32(key[0])) * m
	}
	h = (h ^ h>>13) * m
	return h ^ h>>15
}

// recordClock gives records their timestamps, in ms. time.Now reads two clocks, and would take a
// third of the time of a Send. So recordClock reads only the monotonic one until the millisecond
// is over. The zero value is ready for use.
type recordClock struct {
	read time.Time     // when the wall clock was read last
	left time.Duration // of its millisecond then
	ms   int64
}

// now returns the time of Options.Now, or of the machine if that is nil.
func (c *recordClock) now(given func() time.Time) int64 {
	if given != nil {
		return given().UnixMilli()
	}
	if c.left == 0 || time.Since(c.read) >= c.left {
		c.read = time.Now()
		c.ms, c.left = c.read.UnixMilli(), time.Millisecond-time.Duration(c.read.Nanosecond())%time.Millisecond
	}
	return c.ms
}
