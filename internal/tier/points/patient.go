package points

import (
	"context"
	"errors"
	"io"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/tier/object"
	"github.com/oncelog/oncelog/log/bucket"
)

// Limits of one request of a command. The pauses add up to about a minute.
const (
	requestTimeout = 5 * time.Minute
	requestTries   = 12
	firstPause     = 50 * time.Millisecond
	pauseMax       = 15 * time.Second
)

// A bucket reads its credentials again after a refusal, so a refused request is repeated too. Usually the refusal is
// meant, and a few tries suffice. A read that is refused after others have worked shows that the credentials have
// expired. Its pauses add up to more than the ten seconds that package s3bucket leaves between two reloads.
const (
	deniedTries  = 3
	expiredTries = 9
)

// Patient returns a bucket that limits the time of each request, and repeats a request after an
// error that may be temporary. It is for work that a running store does not repeat by itself.
func Patient(b bucket.Bucket) bucket.Bucket { return &patient{Bucket: b} }

type patient struct {
	bucket.Bucket
	hasRead atomic.Bool // a read has succeeded
}

func (p *patient) Put(ctx context.Context, name string, content io.ReaderAt, size int64) error {
	return persist(ctx, deniedTries, func(ctx context.Context) error { return p.Bucket.Put(ctx, name, content, size) })
}

func (p *patient) Get(ctx context.Context, name string, pos int64, dst []byte) (n int, size int64, err error) {
	err = p.read(ctx, func(ctx context.Context) (err error) {
		n, size, err = p.Bucket.Get(ctx, name, pos, dst)
		return err
	})
	return n, size, err
}

func (p *patient) List(ctx context.Context, prefix, page string) (objects []bucket.Object, next string, err error) {
	err = p.read(ctx, func(ctx context.Context) (err error) {
		objects, next, err = p.Bucket.List(ctx, prefix, page)
		return err
	})
	return objects, next, err
}

func (p *patient) Delete(ctx context.Context, name string) error {
	return persist(ctx, deniedTries, func(ctx context.Context) error { return p.Bucket.Delete(ctx, name) })
}

func (p *patient) read(ctx context.Context, request func(context.Context) error) error {
	refusals := deniedTries
	if p.hasRead.Load() {
		refusals = expiredTries
	}
	err := persist(ctx, refusals, request)
	if err == nil {
		p.hasRead.Store(true)
	}
	return err
}

// persist makes a request until it succeeds, its error is lasting, or it has been refused a number of times.
func persist(ctx context.Context, refusals int, request func(context.Context) error) error {
	for try, pause := 1, firstPause; ; try, pause = try+1, min(2*pause, pauseMax) {
		limited, cancel := context.WithTimeout(ctx, requestTimeout)
		err := request(limited)
		cancel()
		if errors.Is(err, bucket.ErrDenied) {
			refusals--
		}
		if err == nil || refusals == 0 || try == requestTries || lasting(err) {
			return err
		}
		if wait.Sleep(ctx, object.PauseAfter(err, pause)) != nil {
			return context.Cause(ctx)
		}
	}
}

// lasting reports whether the same request would fail again.
func lasting(err error) bool {
	return errors.Is(err, bucket.ErrNotFound) || errors.Is(err, bucket.ErrNoBucket) || errors.Is(err, bucket.ErrInvalidName)
}
