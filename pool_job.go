package oncelog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"
)

// RetryAfter returns an error for a handler of RunPool. The attempt fails because of err, and the job waits
// for delay instead of the pool's backoff. The attempt counts towards the delivery limit.
func RetryAfter(delay time.Duration, err error) error {
	return &jobError{error: cmp.Or(err, errors.New("the handler has asked for a delay")), delay: max(delay, 0)}
}

// GiveUp returns an error for a handler of RunPool. The job is given up because of err without further
// attempts, as by Queue.Reject.
func GiveUp(err error) error {
	return &jobError{error: cmp.Or(err, errors.New("the handler has given the job up")), final: true}
}

// jobError is a handler's error together with what it wants for the job.
type jobError struct {
	error
	delay time.Duration
	final bool
}

func (e *jobError) Unwrap() error { return e.error }

// poolJob is the part of a Delivery that only the jobs of a pool use. An abort does not release such a job,
// because the pool decides what becomes of it.
type poolJob struct {
	tx    *Txn                // the transaction that the handler gets; nil: the delivery is not from a pool
	moved atomic.Pointer[Txn] // the other transaction in which the handler has accepted the job, or nil

	stalledBefore int64 // the total of the pool's stallMeter when the attempt began

	ctx    context.Context // of the attempt; set before the handler runs
	inTime atomic.Bool     // the handler has returned nil before ctx ended, so the commit may take longer
}

// ended returns the error of the attempt's context if the job may no longer be accepted. A handler that has left its
// work because of that context may return nil, or commit with another context, although its output is incomplete.
func (j *poolJob) ended() error {
	if j.ctx == nil || j.inTime.Load() {
		return nil
	}
	if err := j.ctx.Err(); err != nil {
		return err
	}
	// A call that has taken its deadline from the context may notice it before the context does.
	if deadline, _ := j.ctx.Deadline(); time.Until(deadline) <= 0 {
		return context.DeadlineExceeded
	}
	return nil
}

// began returns when the attempt's handler was called.
func (p *pool) began(j *poolJob) time.Time {
	deadline, _ := j.ctx.Deadline()
	return deadline.Add(-p.o.JobTimeout)
}

// moveTo ends the job's own transaction if another one accepts the job. Its records could then no longer be
// committed together with the acknowledgement, so it must have none.
func (j *poolJob) moveTo(ctx context.Context, t *Txn) error {
	if j.tx == nil || j.tx == t || j.moved.Load() != nil {
		return nil
	}
	p := j.tx.producer
	if err := p.lock(ctx); err != nil {
		return err
	}
	defer p.gate.Unlock()
	if err := p.usable(j.tx); err != nil {
		return fmt.Errorf("%w: the job's attempt has ended: %w", ErrLockExpired, err)
	}
	if p.touched.Load() || slices.ContainsFunc(p.all(), func(a *accumulator) bool { return !a.idle() }) {
		return fmt.Errorf("%w: the handler has sent records in the pool's transaction, so no other one can accept its job; "+
			"send them in the transaction that accepts the job", ErrInvalidOptions)
	}
	j.moved.Store(t)
	return j.tx.abort(ctx)
}
