package sqltx

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/units"
	"github.com/oncelog/oncelog/txn"
)

// Producer runs transactions over a database and a store. It is safe for concurrent use.
type Producer struct {
	// Set by Open.
	o     Options
	store *oncelog.Store
	table *table
	owner string // this Producer's token in the table
	slots []*slot

	free chan *slot // the slots without a transaction

	running context.Context // ends, with the reason, when no more transactions may begin
	cancel  context.CancelCauseFunc

	background context.Context // ends when Close stops waiting for the database and for functions
	abandon    context.CancelFunc
	closed     atomic.Bool
}

// slot is one transactional id in the store, with its row in the table. It runs one transaction at a time.
type slot struct {
	number   int
	producer *oncelog.Producer
	last     oncelog.PreparedID          // in the row; only the slot's transaction uses it
	ending   atomic.Pointer[transaction] // the last transaction that began to end
}

// Open creates a Producer. Close it. Open creates the table oncelog_transactions if it is missing,
// fences the previous Producer with this id, and resolves the transactions that it left prepared.
// Call it first thing at startup, because those transactions hold back readers. In a cluster, call
// it at the start of the function that Node.Lead runs.
//
// If two instances call Open at once, one of them ends up fenced. After an error, Open can be
// called again. It gives up if the database does not answer within Options.Timeout and five seconds.
//
// Errors: oncelog.ErrInvalidOptions; errors.ErrUnsupported for a database or a setting that cannot
// keep the guarantee; oncelog.ErrDiverged if the database or the store has lost commits; those of
// the driver and of Store.NewProducer.
func Open(ctx context.Context, store *oncelog.Store, db *sql.DB, o Options) (*Producer, error) {
	o = o.withDefaults()
	if err := o.validate(); err != nil {
		return nil, err
	}
	if err := units.Check(o); err != nil {
		return nil, fmt.Errorf("%w: %w", oncelog.ErrInvalidOptions, err)
	}
	t, err := openTable(ctx, db, o)
	if err != nil {
		return nil, fmt.Errorf("sqltx: open %q: %w", o.TransactionalID, err)
	}
	p := &Producer{o: o, store: store, table: t, owner: rand.Text(), free: make(chan *slot, o.Concurrency)}
	for {
		if err = p.takeOver(ctx, store); err == nil {
			break
		}
		unclosed := closeSlots(ctx, p.slots)
		if !errors.Is(err, errTaken) { // Each repetition follows the success of another instance.
			t.close()
			return nil, fmt.Errorf("sqltx: open %q: %w", o.TransactionalID, errors.Join(err, unclosed))
		}
	}
	for _, s := range p.slots {
		p.free <- s
	}
	p.running, p.cancel = context.WithCancelCause(context.Background())
	p.background, p.abandon = context.WithCancel(context.Background())
	return p, nil
}

// takeOver fences the previous Producer on both sides, and resolves its transactions.
//
// The store is fenced first, so that no transaction can be prepared after the ids were read. The
// owners are read before that and replaced only if they are unchanged. Otherwise, of two instances
// that start at once, one could win the store and the other the table.
func (p *Producer) takeOver(ctx context.Context, store *oncelog.Store) error {
	p.slots = nil
	owners, err := p.table.owners(ctx, p.o.Concurrency)
	if err != nil {
		return err
	}
	var inStore []txn.Description
	for number := range owners {
		o := p.o.producerOptions(number)
		producer, err := store.NewProducer(ctx, o)
		if err != nil {
			return err
		}
		p.slots = append(p.slots, &slot{number: number, producer: producer})
		d, err := store.Transactions().Describe(ctx, o.TransactionalID)
		if err != nil {
			return err
		}
		inStore = append(inStore, d)
	}
	ids, err := p.table.take(ctx, owners, p.owner, func(ids []oncelog.PreparedID) error { return checkIDs(ids, inStore) })
	if err != nil {
		return err
	}
	var failures error // One slot's failure must not leave the others prepared.
	for i, s := range p.slots {
		s.last = ids[i]
		if err := s.producer.Resolve(ctx, s.last); err != nil {
			failures = errors.Join(failures, fmt.Errorf("slot %d of oncelog_transactions: %w", i, err))
		}
	}
	if failures != nil {
		return failures
	}
	retired := p.slots[p.o.Concurrency:] // of an earlier Producer with a higher concurrency
	p.slots = p.slots[:p.o.Concurrency]
	return closeSlots(ctx, retired)
}

// checkIDs returns ErrDiverged unless every row names the prepared or the last committed transaction
// of its slot. One row that does not shows that the database is behind or the wrong one. Resolving
// the other slots could then abort transactions that the right database has committed.
func checkIDs(inTable []oncelog.PreparedID, inStore []txn.Description) error {
	var mismatches []string
	for slot, d := range inStore {
		id := inTable[slot]
		if id == d.LastCommitted || id != "" && id == d.Prepared {
			continue
		}
		text := fmt.Sprintf("slot %d has %q, but the store last committed %q", slot, id, d.LastCommitted)
		if d.Prepared != "" {
			text += fmt.Sprintf(" and has prepared %q", d.Prepared)
		}
		mismatches = append(mismatches, text)
	}
	if mismatches == nil {
		return nil
	}
	return fmt.Errorf("%w: in oncelog_transactions, %s; check the database and the directory, or store one of the store's ids in the column prepared",
		oncelog.ErrDiverged, strings.Join(mismatches, "; "))
}

func closeSlots(ctx context.Context, slots []*slot) (err error) {
	for _, s := range slots {
		err = errors.Join(err, s.producer.Close(ctx))
	}
	return err
}

// stop refuses all further transactions, and returns the error that they get.
func (p *Producer) stop(reason error) error {
	p.cancel(fmt.Errorf("%w: %w", ErrStopped, reason))
	return context.Cause(p.running)
}

// acquire waits for a free slot.
func (p *Producer) acquire(ctx context.Context) (*slot, error) {
	select {
	case s := <-p.free:
		if p.running.Err() == nil {
			return s, nil
		}
		p.free <- s
	case <-p.running.Done():
	case <-ctx.Done():
		return nil, p.waitError(ctx)
	}
	return nil, context.Cause(p.running)
}

// waitError returns the error of a wait for other transactions, with the reason why one cannot end.
func (p *Producer) waitError(ctx context.Context) error {
	for _, s := range p.slots {
		if t := s.ending.Load(); t != nil {
			if obstacle := t.obstacle.Load(); obstacle != nil {
				return fmt.Errorf("sqltx: an earlier transaction cannot end (%v): %w", *obstacle, ctx.Err())
			}
		}
	}
	return fmt.Errorf("sqltx: wait for earlier transactions: %w", ctx.Err())
}

// Flush waits until every transaction for which Transact has returned has ended in the store too.
// Readers then see the records and the offsets of those that committed, unless another ongoing
// transaction holds them back.
//
// Errors: ErrStopped if a transaction is left to the next Open; that of ctx.
func (p *Producer) Flush(ctx context.Context) error {
	for _, s := range p.slots {
		t := s.ending.Load()
		if t == nil {
			continue
		}
		if !await(ctx, t.ended) {
			return p.waitError(ctx)
		}
		if obstacle := t.obstacle.Load(); obstacle != nil {
			return fmt.Errorf("%w; a transaction is left to the next Open: %v", context.Cause(p.running), *obstacle)
		}
	}
	return nil
}

// closeGrace is how long Close waits for the store after its context has ended.
const closeGrace = 5 * time.Second

// Close waits until all transactions have ended, or until ctx ends or Options.Timeout has passed.
// It then aborts the transactions whose functions still run. Every outcome that is known reaches the
// store even so, and Close waits up to five more seconds for that. Only a transaction whose outcome
// is unknown stays prepared until the next Open. Close does not close the database or the store, and
// a second call does nothing.
//
// Errors: those of Flush and of oncelog.Producer.Close.
func (p *Producer) Close(ctx context.Context) error {
	if p.closed.Swap(true) {
		return nil
	}
	_ = p.stop(oncelog.ErrClosed) // The result is for later calls of Transact.
	ctx, cancel := context.WithTimeout(ctx, p.o.Timeout)
	defer cancel()
	var unfinished error
	drained := make(chan struct{})
	go func() { // It outlasts Close only while a transaction does.
		defer close(drained)
		unfinished = p.drain()
	}()
	if await(ctx, drained) {
		p.abandon()
		return unfinished
	}
	gaveUp := p.waitError(ctx)
	p.abandon()
	select {
	case <-drained:
		if unfinished == nil {
			return nil
		}
		return errors.Join(gaveUp, unfinished)
	case <-time.After(closeGrace):
		return gaveUp
	}
}

// drain waits for the transactions of a stopped Producer, and releases its slots and its table.
func (p *Producer) drain() error {
	for range p.slots {
		<-p.free
	}
	p.table.close()
	ctx, cancel := context.WithTimeout(context.Background(), defaultTimeout)
	defer cancel()
	return errors.Join(p.Flush(ctx), closeSlots(ctx, p.slots))
}

// await receives from c, and reports whether it did so before ctx ended. It prefers c if both are ready.
func await[T any](ctx context.Context, c <-chan T) bool {
	select {
	case <-c:
		return true
	case <-ctx.Done():
	}
	select {
	case <-c:
		return true
	default:
		return false
	}
}
