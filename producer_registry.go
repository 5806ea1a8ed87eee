package oncelog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"
	"weak"

	"github.com/oncelog/oncelog/internal/basics/wait"
)

// openProducers has the producers of a store, so that closing the store can append their last records, and so
// that they can follow partitions that are reopened or deleted. The zero value has no producers.
type openProducers struct {
	stopped atomic.Bool // Producers refuse new records. They check it with the lock of the accumulator held.

	mu sync.Mutex // leaf
	// The pointers are weak, so that a producer that is never closed can be collected. While it holds
	// records, its linger timer keeps it alive.
	all map[weak.Pointer[Producer]]struct{}
	// losses are kept here, because their producer may be collected before the store is closed.
	losses []*unseenLoss
}

// unseenLoss counts the lost batches of a producer that neither Ack.Wait nor Flush has reported.
// The lock of openProducers guards it. It must not refer to the producer.
type unseenLoss struct {
	batches int
	first   error
}

// noteLoss adds a lost batch to an earlier loss that is still unseen, or to a new one, and returns that.
func (o *openProducers) noteLoss(loss *unseenLoss, err error) *unseenLoss {
	o.mu.Lock()
	defer o.mu.Unlock()
	if loss == nil || loss.batches == 0 {
		loss = &unseenLoss{first: err}
		o.losses = append(o.losses, loss)
	}
	loss.batches++
	return loss
}

// noteSeen records that the program has got the error for some batches of a loss, which may be nil.
func (o *openProducers) noteSeen(loss *unseenLoss, batches int) {
	if loss == nil {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	loss.batches -= min(batches, loss.batches)
	if loss.batches == 0 {
		o.losses = slices.DeleteFunc(o.losses, func(l *unseenLoss) bool { return l == loss })
	}
}

// unseen returns an error if batches were lost and no call has reported that.
func (o *openProducers) unseen() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.losses) == 0 {
		return nil
	}
	batches := 0
	for _, loss := range o.losses {
		batches += loss.batches
	}
	return fmt.Errorf("%w (batches that have failed unnoticed: %d)", o.losses[0].first, batches)
}

// lastRecordsPatience is how long a store that is closing tries to append the records of its producers.
const lastRecordsPatience = 10 * time.Second

// add adds a producer, which stays until it is collected.
func (o *openProducers) add(p *Producer) {
	if !p.transactional() {
		p.store.catalog.NoteOwnProducer(p.identity.ID)
	}
	key := weak.Make(p)
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.all == nil {
		o.all = map[weak.Pointer[Producer]]struct{}{}
	}
	o.all[key] = struct{}{}
	runtime.AddCleanup(p, removeProducer, registration{weak.Make(o), key})
}

// registration is the entry of a producer. A strong pointer to the store would keep the producer alive
// if a callback in the store's options refers to it.
type registration struct {
	in       weak.Pointer[openProducers]
	producer weak.Pointer[Producer]
}

func removeProducer(r registration) {
	o := r.in.Value()
	if o == nil {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.all, r.producer)
}

// list returns the producers that have not been collected, in no order.
func (o *openProducers) list() (all []*Producer) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for key := range o.all {
		if p := key.Value(); p != nil {
			all = append(all, p)
		}
	}
	return all
}

// followPartitions is called after a partition was reopened or deleted.
func (o *openProducers) followPartitions() {
	for _, p := range o.list() {
		p.followPartitions()
	}
	for _, p := range o.holding() { // The timer appends what Reopen has dropped, even if the program makes no call.
		p.arm(0)
	}
}

// holding returns the producers that hold records, in the order of their ids. Transactional producers are left
// out, because their records count only once they are committed.
func (o *openProducers) holding() (holding []*Producer) {
	for _, p := range o.list() {
		if !p.transactional() && slices.ContainsFunc(p.all(), func(l *accumulator) bool { return !l.idle() }) {
			holding = append(holding, p)
		}
	}
	slices.SortFunc(holding, func(a, b *Producer) int { return cmp.Compare(a.identity.ID, b.identity.ID) })
	return holding
}

// stopProducers makes all producers refuse new records, and appends those that they still hold. These
// become durable when the partitions are closed. It also returns the earlier losses that the program
// has not seen. A second call does nothing.
func (s *Store) stopProducers(ctx context.Context) error {
	if s.producers.stopped.Swap(true) {
		return nil
	}
	unsent := s.appendLastRecords(ctx)
	if err := errors.Join(s.producers.unseen(), unsent); err != nil {
		return fmt.Errorf("records that a Producer has taken were not stored when its store stopped, and may be lost: %w", err)
	}
	return nil
}

// appendLastRecords appends the records that producers hold, and returns an error if some are left.
func (s *Store) appendLastRecords(ctx context.Context) error {
	holding := s.producers.holding()
	if len(holding) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, lastRecordsPatience)
	defer cancel()
	appendAll := func() (errs error) {
		for _, p := range holding {
			for _, l := range p.all() {
				if err := l.flush(ctx); err != nil { // A lost batch counts as an unseen loss.
					errs = errors.Join(errs, err)
				}
			}
		}
		return errs
	}
	if s.options.Manual { // on this goroutine, so that simulations are deterministic
		return appendAll()
	}
	_, err := wait.Run(ctx, appendAll)
	return err
}
