package manager

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"time"

	"github.com/oncelog/oncelog/internal/basics/bandwidth"
	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/tier/object"
	"github.com/oncelog/oncelog/log/bucket"
)

const (
	// stallMax is how long a request may go without progress.
	stallMax = 2 * time.Minute
	// A request is tried up to attemptsMax times, so that one error does not undo the work of many
	// requests. The pause doubles from pauseMin.
	attemptsMax = 3
	pauseMin    = 50 * time.Millisecond
	// paceSlack is how much unused time counts later. It makes up for timers that fire late.
	paceSlack = 20 * time.Millisecond
)

var errStalled = fmt.Errorf("the bucket has not answered for %v", stallMax)

// patientBucket is a bucket that ends requests which hang, repeats those that fail, and limits the
// bandwidth of puts.
type patientBucket struct {
	inner    bucket.Bucket
	attempts int
	pace     *bandwidth.Limiter // nil: no limit
}

func newPatientBucket(inner bucket.Bucket, bytesPerSecond int64, manual bool) *patientBucket {
	b := &patientBucket{inner: inner, attempts: attemptsMax}
	if manual {
		b.attempts = 1
	}
	if bytesPerSecond > 0 {
		b.pace = bandwidth.New(bytesPerSecond, time.Now)
	}
	return b
}

// try makes a request. The request resets the timer when it makes progress.
func (b *patientBucket) try(ctx context.Context, request func(context.Context, *time.Timer) error) error {
	for attempt, pause := 1, pauseMin; ; attempt, pause = attempt+1, 2*pause {
		watched, cancel := context.WithCancelCause(ctx)
		timer := time.AfterFunc(stallMax, func() { cancel(errStalled) })
		err := request(watched, timer)
		timer.Stop()
		stalled := context.Cause(watched) == errStalled
		cancel(nil)
		switch {
		case err != nil && stalled:
			return fmt.Errorf("%v: %w", b.inner, errStalled)
		case err == nil || attempt >= b.attempts || isFinal(err):
			return err
		}
		if wait.Sleep(ctx, object.PauseAfter(err, pause+rand.N(pause))) != nil {
			return err
		}
	}
}

// isFinal reports whether repeating a request at once is useless.
func isFinal(err error) bool {
	return errors.Is(err, bucket.ErrNotFound) || errors.Is(err, bucket.ErrNoBucket) || errors.Is(err, bucket.ErrDenied) || errors.Is(err, bucket.ErrInvalidName)
}

func (b *patientBucket) Put(ctx context.Context, name string, content io.ReaderAt, size int64) error {
	return b.try(ctx, func(ctx context.Context, stall *time.Timer) error {
		return b.inner.Put(ctx, name, &pacedContent{ctx: ctx, content: content, pace: b.pace, stall: stall}, size)
	})
}

func (b *patientBucket) Get(ctx context.Context, name string, pos int64, dst []byte) (n int, size int64, err error) {
	err = b.try(ctx, func(ctx context.Context, _ *time.Timer) (err error) {
		n, size, err = b.inner.Get(ctx, name, pos, dst)
		return err
	})
	return n, size, err
}

func (b *patientBucket) List(ctx context.Context, prefix, page string) (objects []bucket.Object, next string, err error) {
	err = b.try(ctx, func(ctx context.Context, _ *time.Timer) (err error) {
		objects, next, err = b.inner.List(ctx, prefix, page)
		return err
	})
	return objects, next, err
}

func (b *patientBucket) Delete(ctx context.Context, name string) error {
	return b.try(ctx, func(ctx context.Context, _ *time.Timer) error { return b.inner.Delete(ctx, name) })
}

func (b *patientBucket) String() string { return b.inner.String() }

// pacedContent is the content of one put. Reading it counts as progress.
type pacedContent struct {
	ctx     context.Context
	content io.ReaderAt
	pace    *bandwidth.Limiter
	stall   *time.Timer
}

func (c *pacedContent) ReadAt(b []byte, pos int64) (n int, err error) {
	n, err = c.content.ReadAt(b, pos)
	if c.pace != nil {
		c.stall.Stop()
		if err := wait.Sleep(c.ctx, c.pace.Reserve(n, paceSlack)); err != nil {
			return 0, err
		}
	}
	c.stall.Reset(stallMax)
	return n, err
}

// Unpaced returns the content without the limit, for a bucket that computes a checksum before it sends.
func (c *pacedContent) Unpaced() io.ReaderAt {
	return &pacedContent{ctx: c.ctx, content: c.content, stall: c.stall}
}
