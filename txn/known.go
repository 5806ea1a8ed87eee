package txn

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/topic"
)

// A store can have only a part of the transaction log, if other partitions are in another
// directory or cannot be read. Then an unknown id may exist, and a partition may have a
// transaction whose record is not available. Every request that changes something or
// concerns a single id is checked here first.

// idBytesMax is the length of the longest transactional id that fits in a record.
const idBytesMax = 1<<15 - 1

// usable returns nil if the state of an id is available and may be changed.
func (c *Coordinator) usable(ctx context.Context, id string) error {
	h := c.resolve(id)
	return h.usable(ctx)
}

func (h *handle) usable(ctx context.Context) error {
	c, id := h.c, h.id
	if err := c.writable(); err != nil {
		return err
	}
	if err := h.current(ctx); err != nil {
		return err
	}
	if c.o.host.Unplaced != nil {
		return unavailable(id, c.o.host.Unplaced)
	}
	if c.states[h.n].log.Load() == nil {
		return c.begin(ctx, h.n)
	}
	if c.someStale.Load() {
		if _, err := c.renew(ctx, id); err != nil {
			return unavailable(id, fmt.Errorf("give it a new producer id after a loss of records: %w", err))
		}
	}
	return nil
}

// begin creates the transaction log at first use.
func (c *Coordinator) begin(ctx context.Context, n int) error {
	if err := c.p.Create(ctx, topic.TransactionState); err != nil {
		return fmt.Errorf("%w: create the transaction log: %w", ErrUnavailable, err)
	}
	return c.reload(ctx, n)
}

// current returns nil if the state of an id is available. Then an unknown id does not
// exist.
func (h *handle) current(ctx context.Context) error {
	c, id := h.c, h.id
	switch {
	case c.closed.Load():
		return ErrClosed
	case id == "":
		return fmt.Errorf("%w: the transactional id is empty", ErrInvalidRequest)
	case len(id) > idBytesMax:
		return fmt.Errorf("%w: the transactional id has %d bytes, at most %d are possible", ErrInvalidRequest, len(id), idBytesMax)
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	if len(c.states) == 0 { // a read-only directory that never had a transaction
		return nil
	}
	if c.o.host.Unplaced != nil {
		if _, err := c.described(id); err != nil {
			return unavailable(id, c.o.host.Unplaced)
		}
		return nil
	}
	if p := &c.states[h.n]; c.serves(p.log.Load()) && p.isComplete() {
		return nil
	}
	if err := c.read(ctx, h.n); err != nil {
		return unavailable(id, err)
	}
	return nil
}

// unavailable returns the error for a request whose partition of the transaction log is
// not available.
func unavailable(id string, err error) error {
	if errors.Is(err, ErrUnavailable) {
		return fmt.Errorf("transactional id %q: %w", id, err)
	}
	return fmt.Errorf("%w: transactional id %q: %w", ErrUnavailable, id, err)
}

// read returns nil if the state of a partition of the transaction log is complete. It
// reads the partition again if it was reopened. If nothing changed, read costs only a few
// atomic loads.
func (c *Coordinator) read(ctx context.Context, n int) error {
	p := &c.states[n]
	existed := p.log.Load() != nil // first, because another goroutine may create the partition meanwhile
	l, err := c.p.Partition(p.Partition)
	switch {
	case !existed && errors.Is(err, ErrPartitionGone):
		return nil // no transaction was ever begun
	case err != nil:
		return err
	case p.isComplete() && p.log.Load() == l:
		return nil
	}
	return c.reload(ctx, n)
}

// isComplete reports whether the state has all that p.log has.
func (p *statePartition) isComplete() bool { return !p.unsure.Load() && !p.unread.Load() }

// errNewer: records of a newer Kafka were skipped, so their ids are unknown here.
var errNewer = errors.New("it has records of an unknown version; use a newer release to read them")

// Missing returns nil if the whole transaction log is available, so that List omits no id. Otherwise it returns
// an error that wraps ErrUnavailable. The message names the first unavailable partition of the transaction log,
// the reason, and what to do.
func (in inside) Missing(ctx context.Context) error {
	c := in.Of
	if c.o.host.Unplaced != nil {
		return fmt.Errorf("%w: %w", ErrUnavailable, c.o.host.Unplaced)
	}
	var absent absence
	for n := range c.states {
		err := c.read(ctx, n)
		if err == nil && c.states[n].foreign.Load() {
			err = fmt.Errorf("%s: %w", c.states[n].Partition, errNewer)
		}
		absent.add(err)
	}
	return absent.err(len(c.states))
}

// certain returns nil if it is certain that an unknown producer has no transactional id.
// Its errors are those of Missing.
func (c *Coordinator) certain(ctx context.Context) error {
	err := owner.Inside(c).Missing(ctx)
	if err == nil && c.o.host.Assumed != nil {
		err = fmt.Errorf("%w: %w", ErrUnavailable, c.o.host.Assumed)
	}
	return err
}

// absence collects the errors of partitions of the transaction log that are not
// available. There can be very many, so its error has only the first.
type absence struct {
	first error
	count int
}

func (a *absence) add(err error) {
	if err != nil {
		a.first, a.count = cmp.Or(a.first, err), a.count+1
	}
}

func (a *absence) err(of int) error {
	switch a.count {
	case 0:
		return nil
	case 1:
		return fmt.Errorf("%w: %w", ErrUnavailable, a.first)
	}
	return fmt.Errorf("%w: %d of the %d partitions of the transaction log, the first of them: %w", ErrUnavailable, a.count, of, a.first)
}

// reachable returns an error if the last transaction of an id has not ended and has
// partitions in another directory. It cannot be completed here, so no other transaction
// of the id can begin.
func (c *Coordinator) reachable(id string) error {
	s := c.shard(id)
	s.mu.Lock()
	var open []topic.Partition
	if e := s.entries[id]; e != nil && (e.t.State == Ongoing || e.t.State.decided()) {
		open = slices.Clone(e.t.Partitions)
	}
	s.mu.Unlock()
	for _, tp := range open {
		if _, err := c.p.Partition(tp); errors.Is(err, ErrPartitionElsewhere) {
			return unavailable(id, fmt.Errorf("its last transaction has not ended: %w", err))
		}
	}
	return nil
}
