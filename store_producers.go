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

	"github.com/oncelog/oncelog/internal/wait"
)

// openProducers has the producers of a store that may hold records which are in no log yet, so that
// closing the store can append them. Transactional producers are left out, because their records
// count only once they are committed. The zero value has no producers.
type openProducers struct {
	stopped atomic.Bool // Producers refuse new records. They check it with the lock of the accumulator held.

	mu sync.Mutex // leaf
	// The pointers are weak, so that a producer that is never closed can be collected. While it holds
	// records, its linger timer keeps it alive.
	all map[weak.Pointer[Producer]]struct{}
}

// lastRecordsPatience is how long a store that is closing tries to append the records of its producers.
const lastRecordsPatience = 10 * time.Second

// add adds a producer, which stays until it is collected.
func (o *openProducers) add(p *Producer) {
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

// stop makes all producers refuse new records, and returns those that hold some, in the order of their
// ids. It returns none the second time.
func (o *openProducers) stop() (holding []*Producer) {
	if o.stopped.Swap(true) {
		return nil
	}
	o.mu.Lock()
	var all []*Producer
	for key := range o.all {
		if p := key.Value(); p != nil {
			all = append(all, p)
		}
	}
	o.mu.Unlock()
	for _, p := range all {
		if slices.ContainsFunc(p.all(), func(l *accumulator) bool { return !l.idle() }) {
			holding = append(holding, p)
		}
	}
	slices.SortFunc(holding, func(a, b *Producer) int { return cmp.Compare(a.identity.ID, b.identity.ID) })
	return holding
}

// stopProducers appends the records that open producers still hold. They become durable when the
// partitions are closed.
func (s *Store) stopProducers(ctx context.Context) error {
	holding := s.producers.stop()
	if len(holding) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, lastRecordsPatience)
	defer cancel()
	appendAll := func() (errs error) {
		for _, p := range holding {
			for _, l := range p.all() {
				errs = errors.Join(errs, l.flush(ctx))
			}
		}
		return errs
	}
	var err error
	if s.options.Manual { // on this goroutine, so that simulations are deterministic
		err = appendAll()
	} else {
		_, err = wait.Run(ctx, appendAll)
	}
	if err != nil {
		return fmt.Errorf("a Producer was not closed before its store, and its last records may be lost: %w", err)
	}
	return nil
}
