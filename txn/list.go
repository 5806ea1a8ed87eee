package txn

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"regexp"
	"slices"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/log"
)

// Description describes a transactional id and its transaction.
type Description struct {
	TransactionalID string
	Producer        batch.Producer
	State           State
	Timeout         time.Duration
	// Start is when the ongoing or last transaction began. It is zero if there is none.
	Start time.Time
	// Updated is the time of the last change.
	Updated time.Time
	// Partitions lists the partitions of an ongoing transaction. For a decided transaction, it lists those that
	// have no marker yet.
	Partitions []log.TopicPartition

	// Prepared is the id of the prepared transaction, or "" if the transaction is not prepared.
	Prepared PreparedID
	// PreparedAt is when the transaction was prepared. It is zero if the transaction is not prepared.
	PreparedAt time.Time
	// LastCommitted is the id of the last prepared transaction that was committed, or "".
	LastCommitted PreparedID
}

func (e *entry) describe() Description {
	d := Description{
		TransactionalID: e.id, Producer: e.t.Producer, State: e.t.State,
		Timeout: time.Duration(e.t.TimeoutMs) * time.Millisecond, Updated: time.UnixMilli(e.t.UpdatedMs),
	}
	if e.t.StartMs >= 0 {
		d.Start = time.UnixMilli(e.t.StartMs)
	}
	d.Prepared, d.PreparedAt = e.t.Prepared()
	d.LastCommitted = e.t.LastCommitted()
	list := e.t.Partitions
	if e.t.State.decided() {
		list = e.unmarked()
	}
	d.Partitions = slices.Clone(list)
	return d
}

// Describe returns the state of a transactional id, and first waits until that state is durable. If the
// transaction is complete, readers see all of it.
//
// It returns ErrUnknownID if the id does not exist, and the error of ctx if that ends first. The other errors
// are ErrInvalidRequest, ErrUnavailable and ErrClosed, and ErrOutcomeUnknown if the transaction log fails
// during the wait.
func (c *Coordinator) Describe(ctx context.Context, id string) (Description, error) {
	h := c.resolve(id)
	if err := h.current(ctx); err != nil {
		return Description{}, err
	}
	d, err := c.described(id)
	if err == nil && !c.o.ReadOnly {
		err = c.waitState(ctx, id, log.DurabilityDefault)
	}
	if err != nil && ctx.Err() != nil {
		return Description{}, fmt.Errorf("describe transactional id %q: its newest state is not on the disk yet: %w", id, ctx.Err())
	}
	return d, err
}

func (c *Coordinator) described(id string) (Description, error) {
	d, found := c.describeMatch(id, &Filter{}, 0)
	if !found {
		return d, fmt.Errorf("%w: %q", ErrUnknownID, id)
	}
	return d, nil
}

// describeMatch describes an id, and returns false if it is unknown or does not match.
func (c *Coordinator) describeMatch(id string, f *Filter, now int64) (Description, bool) {
	s := c.shard(id)
	s.mu.Lock()
	defer s.mu.Unlock()
	e := s.entries[id]
	if one := s.summaries[id]; one != nil {
		expanded := one.entry(id)
		e = &expanded
	}
	if e == nil || !f.fits(e, now) {
		return Description{}, false
	}
	return e.describe(), true
}

// Filter selects transactional ids for List and All. An id must match all fields that are set, so the zero
// value selects every id.
type Filter struct {
	// States selects the ids that are in one of these states.
	States []State
	// ProducerIDs selects the ids that have one of these producer ids.
	ProducerIDs []int64
	// Longer selects the ids whose ongoing or last transaction began more than this long ago. As in Kafka, ids
	// without a transaction match too.
	Longer time.Duration
	// Pattern selects the ids that it matches as a whole.
	Pattern *regexp.Regexp
	// Prepared selects the ids that have a prepared transaction.
	Prepared bool
}

func (f *Filter) fits(e *entry, now int64) bool {
	switch {
	case e.pending == Dead || e.t.Producer.Epoch < 0:
		return false
	case f.Prepared && !e.t.inDoubt():
		return false
	case len(f.States) > 0 && !slices.Contains(f.States, e.t.State):
		return false
	case len(f.ProducerIDs) > 0 && !f.hasProducer(e.t.Producer.ID):
		return false
	case f.Longer > 0 && now-e.t.StartMs <= f.Longer.Milliseconds():
		return false
	case f.Pattern != nil:
		m := f.Pattern.FindStringIndex(e.id)
		return m != nil && m[0] == 0 && m[1] == len(e.id)
	}
	return true
}

// hasProducer reports whether f.ProducerIDs, which is sorted, has an id.
func (f *Filter) hasProducer(id int64) bool {
	_, found := slices.BinarySearch(f.ProducerIDs, id)
	return found
}

// List returns the descriptions of the transactional ids that match f, sorted by id. It omits the ids whose
// part of the transaction log is unavailable. Describe returns ErrUnavailable for such an id.
func (c *Coordinator) List(f Filter) []Description {
	all, most := c.matching(f)
	return slices.AppendSeq(slices.Grow([]Description(nil), most), all)
}

// All iterates over the descriptions that List would return, without holding all of them in memory. It
// describes each id when the iteration reaches it, and omits the ids that no longer match by then.
func (c *Coordinator) All(f Filter) iter.Seq[Description] {
	all, _ := c.matching(f)
	return all
}

// matching returns an iterator over the ids that match now, and their number.
func (c *Coordinator) matching(f Filter) (iter.Seq[Description], int) {
	if f.Pattern != nil { // the longest match is the whole id if that matches
		longest := *f.Pattern
		longest.Longest()
		f.Pattern = &longest
	}
	// The lists can be long, and each id is looked up in them.
	f.States, f.ProducerIDs = slices.Compact(slices.Sorted(slices.Values(f.States))), slices.Sorted(slices.Values(f.ProducerIDs))
	var ids []string
	if len(f.States)+len(f.ProducerIDs) == 0 && f.Pattern == nil && !f.Prepared { // growing the list would need twice its memory
		ids = make([]string, 0, c.Metrics().IDs)
	}
	now := c.now()
	c.each(func(e *entry) {
		if f.fits(e, now) {
			ids = append(ids, e.id)
		}
	})
	slices.Sort(ids)
	f.Pattern = nil // an id does not change
	return func(yield func(Description) bool) {
		for _, id := range ids {
			if d, found := c.describeMatch(id, &f, now); found && !yield(d) {
				return
			}
		}
	}, len(ids)
}

// Abort aborts the ongoing transaction of a transactional id, and fences its producer. It is meant for
// operators. It returns when the decision is durable.
//
// Abort returns these errors:
//   - ErrUnknownID if the id does not exist.
//   - ErrInvalidState if no transaction is ongoing, or if it ended during the call.
//   - ErrPrepared if the transaction is prepared. Use Force instead.
//   - ErrOutcomeUnknown if the wait for the decision ended early.
//   - ErrInvalidRequest, ErrConcurrent, ErrUnavailable, log.ErrReadOnly and ErrClosed.
func (c *Coordinator) Abort(ctx context.Context, id string) error {
	if err := c.writable(); err != nil {
		return err
	}
	d, err := c.Describe(ctx, id)
	if err == nil {
		err = c.usable(ctx, id)
	}
	if err != nil {
		return err
	}
	if d.State != Ongoing {
		return fmt.Errorf("%w: abort of %q in state %s", ErrInvalidState, id, d.State)
	}
	at, err := c.fence(ctx, id, EventFenced)
	if err != nil {
		return err
	}
	if at.log == nil {
		if now, _ := c.described(id); now.Prepared != "" {
			return errPrepared(now.Prepared, fmt.Sprintf(forceAdvice, id))
		}
		return fmt.Errorf("%w: the transaction of %q ended before it was aborted", ErrInvalidState, id)
	}
	return unsure(c.wait(ctx, []position{at}, log.DurabilityDefault))
}

// AbortAll aborts the ongoing transactions of the ids that match, except prepared ones, and returns their number. It waits
// for all decisions at once, so that they share a flush. An id that fails does not keep it from aborting the others.
func (in inside) AbortAll(ctx context.Context, ids *regexp.Regexp) (aborted int, failures error) {
	c := in.Of
	var decisions []position
	for d := range c.All(Filter{States: []State{Ongoing}, Pattern: ids}) {
		var at position
		err := c.usable(ctx, d.TransactionalID)
		if err == nil {
			at, err = c.fence(ctx, d.TransactionalID, EventFenced)
		}
		if err != nil {
			failures = errors.Join(failures, fmt.Errorf("abort the transaction of %q: %w", d.TransactionalID, err))
		} else if at.log != nil {
			decisions = append(decisions, at)
		}
	}
	return len(decisions), errors.Join(failures, c.wait(ctx, decisions, log.DurabilityDefault))
}

// IsPrepared reports whether the transaction of an id is prepared and not decided.
func (in inside) IsPrepared(id string) bool {
	s := in.Of.shard(id)
	s.mu.Lock()
	defer s.mu.Unlock()
	e := s.entries[id]
	return e != nil && e.t.inDoubt()
}

// IsCommitting reports whether the commit of an id is decided and not yet complete. If so, it also returns the error with
// which the id's partition of the transaction log has failed, or nil.
func (in inside) IsCommitting(id string) (bool, error) {
	s := in.Of.shard(id)
	s.mu.Lock()
	e := s.entries[id]
	isCommitting := e != nil && e.t.State == PrepareCommit
	s.mu.Unlock()
	if !isCommitting {
		return false, nil
	}
	return true, in.Of.states[in.Of.statePartitionOf(id)].log.Load().Failed()
}
