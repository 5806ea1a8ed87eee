package manager

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/oncelog/oncelog/internal/partition/quorum"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/log"
)

// storeError marks an error that concerns all partitions, such as one of the claim.
type storeError struct{ error }

func (e storeError) Unwrap() error { return e.error }

// ofStore returns err as a storeError, or nil.
func ofStore(err error) error {
	if err == nil {
		return nil
	}
	return storeError{err}
}

// requestError marks the error of a request for one object. It does not show whether the object or the whole
// bucket is the cause, so it counts for the object's partition until several partitions have one.
type requestError struct{ error }

func (e requestError) Unwrap() error { return e.error }

// ofRequest returns err as a requestError, or nil.
func ofRequest(err error) error {
	if err == nil {
		return nil
	}
	return requestError{err}
}

// partitionErrors collects the errors that concern single partitions.
type partitionErrors struct {
	first error
	count int
	retry time.Duration // until the first of them may be tried again; 0: at the next run
}

// add takes the result of the work on a partition. It returns the errors that must end the run.
func (e *partitionErrors) add(name fmt.Stringer, err error) error {
	_, all := errors.AsType[storeError](err)
	switch {
	case all || errors.Is(err, storage.ErrStateUnavailable) || errors.Is(err, quorum.ErrNotLeader) ||
		errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded):
		return err
	case err == nil || errors.Is(err, log.ErrClosed) || errors.Is(err, log.ErrOffsetOutOfRange): // the records were deleted meanwhile
	default:
		if e.count++; e.count == 1 {
			e.first = fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

func (e *partitionErrors) result() error {
	if e.count == 0 {
		return nil
	}
	return e
}

func (e *partitionErrors) Error() string {
	if e.count == 1 {
		return e.first.Error()
	}
	return fmt.Sprintf("%v; %d more partitions have errors", e.first, e.count-1)
}

func (e *partitionErrors) Unwrap() error { return e.first }

// setbacks has the partitions whose requests have failed in one task. Each waits by itself, and comes after the
// others, so that it holds none of them up. Only the runs of that task use it.
type setbacks map[tier.Key]setback

type setback struct {
	err     error
	backoff time.Duration
	retryAt time.Time
}

// failuresMax is how many partitions may have failed requests in one run before the bucket counts as failing.
const failuresMax = 8

// pass is one run of a task over partitions for which it makes requests.
type pass struct {
	m        *Manager
	setbacks setbacks
	all      bool // no partition waits
	errs     partitionErrors
	failed   map[tier.Key]bool // in this pass
}

func (m *Manager) newPass(s setbacks, all bool) *pass {
	gone := m.o.Clock.Time().Add(-time.Hour - m.o.Interval) // no pass has visited these partitions since
	maps.DeleteFunc(s, func(_ tier.Key, b setback) bool { return b.retryAt.Before(gone) })
	return &pass{m: m, setbacks: s, all: all, failed: map[tier.Key]bool{}}
}

// compare orders partitions by when they may be tried again.
func (p *pass) compare(a, b tier.Key) int {
	return p.setbacks[a].retryAt.Compare(p.setbacks[b].retryAt)
}

// waits reports whether a partition must be left out. Then its last error counts for this pass too.
func (p *pass) waits(k tier.Key, name fmt.Stringer) bool {
	b, found := p.setbacks[k]
	left := b.retryAt.Sub(p.m.o.Clock.Time())
	if !found || p.all || left <= 0 || left > backoffMax { // the clock may have gone back
		return false
	}
	_ = p.errs.add(name, b.err) // it has ended no run before
	p.retryIn(left)
	return true
}

func (p *pass) retryIn(d time.Duration) {
	if p.errs.retry == 0 || d < p.errs.retry {
		p.errs.retry = d
	}
}

// add takes the result of some work on a partition. It returns the errors that must end the run.
func (p *pass) add(k tier.Key, name fmt.Stringer, err error) error {
	if p.failed[k] {
		return nil
	}
	if end := p.errs.add(name, err); end != nil {
		return end
	}
	if _, request := errors.AsType[requestError](err); !request {
		delete(p.setbacks, k)
		return nil
	}
	backoff := nextBackoff(p.setbacks[k].backoff, p.m.o.Interval)
	p.setbacks[k], p.failed[k] = setback{err, backoff, p.m.o.Clock.Time().Add(backoff)}, true
	if p.retryIn(backoff); len(p.failed) >= failuresMax {
		return ofStore(fmt.Errorf("%s: %w", name, err))
	}
	return nil
}

// partitions returns the partitions that do not wait, in the order in which they are tried.
func (p *pass) partitions() []partition {
	list := slices.DeleteFunc(p.m.partitions(), func(q partition) bool { return p.waits(q.key, q.log.Partition()) })
	slices.SortStableFunc(list, func(a, b partition) int { return p.compare(a.key, b.key) })
	return list
}

// each calls do for these partitions, and returns the result of the pass.
func (p *pass) each(ctx context.Context, do func(partition) error) error {
	for _, q := range p.partitions() {
		err := errors.Join(ctx.Err(), do(q))
		if last := p.setbacks[q.key].err; errors.Is(err, errUnfinished) {
			err = p.errs.add(q.log.Partition(), errors.Join(ctx.Err(), last))
		} else {
			err = p.add(q.key, q.log.Partition(), err)
		}
		if err != nil {
			return err
		}
	}
	return p.errs.result()
}
