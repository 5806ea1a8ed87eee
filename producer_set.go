package oncelog

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/oncelog/oncelog/txn"
)

// producerSet gives each worker of RunPool, and each call of Store.Transact, a transactional producer for itself. A
// member gets the lowest id that no other member in the store has. So the number of ids follows the concurrency, and a
// later run finds the transactions that a crash has left.
//
// Package sqltx has its own set. Its ids are bound to rows of the database, and it must stop instead of replacing a
// producer that was fenced.
type producerSet struct {
	store   *Store
	ids     workerIDs
	timeout time.Duration // of each transaction
}

// setMember is one id of a producerSet, with its current producer. One goroutine at a time may use it.
type setMember struct {
	set      *producerSet
	id       string
	producer *Producer // nil: a new one is needed
}

// claimedIDs has the transactional ids that the members of all sets of a store have reserved.
type claimedIDs struct{ ids sync.Map }

// tryAdd reserves an id until remove. It returns false if the id is reserved already.
func (c *claimedIDs) tryAdd(id string) bool {
	_, taken := c.ids.LoadOrStore(id, nil)
	return !taken
}

func (c *claimedIDs) remove(id string) { c.ids.Delete(id) }

// claim reserves the first id that no member has, until the member's free.
func (s *producerSet) claim() *setMember {
	for n := 0; ; n++ {
		id := s.ids.nth(n)
		if s.store.claimed.tryAdd(id) {
			return &setMember{set: s, id: id}
		}
	}
}

// abortOrphans aborts the ongoing transactions of the ids that no member has.
func (s *producerSet) abortOrphans(ctx context.Context) error {
	var failures error
	for _, id := range s.ids.ongoing(s.store) {
		if !s.store.claimed.tryAdd(id) {
			continue
		}
		err := s.store.Transactions().Abort(ctx, id)
		s.store.claimed.remove(id)
		if err != nil && !errors.Is(err, txn.ErrInvalidState) { // The transaction may have ended meanwhile.
			failures = errors.Join(failures, fmt.Errorf("abort the transaction of %q: %w", id, err))
		}
	}
	return failures
}

// connect creates the producer if there is none. That ends the last transaction of the id.
func (m *setMember) connect(ctx context.Context) (err error) {
	if m.producer == nil {
		m.producer, err = m.set.store.NewProducer(ctx, ProducerOptions{TransactionalID: m.id, TransactionTimeout: m.set.timeout})
	}
	return err
}

// disconnect closes the producer, if there is one.
func (m *setMember) disconnect(ctx context.Context) error {
	p := m.producer
	if p == nil {
		return nil
	}
	m.producer = nil
	return p.Close(ctx)
}

// free gives the id back to the set.
func (m *setMember) free() { m.set.store.claimed.remove(m.id) }
