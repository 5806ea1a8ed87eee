package points

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/log/bucket"
)

// Limits of one request of a command. The pauses add up to about a minute.
const (
	requestTimeout = 5 * time.Minute
	requestTries   = 12
	firstPause     = 50 * time.Millisecond
	pauseMax       = 15 * time.Second
)

// Patient returns a bucket that limits the time of each request, and repeats a request after an
// error that may be temporary. It is for work that a running store does not repeat by itself.
func Patient(b bucket.Bucket) bucket.Bucket { return patient{b} }

type patient struct{ bucket.Bucket }

func (p patient) Put(ctx context.Context, name string, content io.ReaderAt, size int64) error {
	return persist(ctx, func(ctx context.Context) error { return p.Bucket.Put(ctx, name, content, size) })
}

func (p patient) Get(ctx context.Context, name string, pos int64, dst []byte) (n int, size int64, err error) {
	err = persist(ctx, func(ctx context.Context) (err error) {
		n, size, err = p.Bucket.Get(ctx, name, pos, dst)
		return err
	})
	return n, size, err
}

func (p patient) List(ctx context.Context, prefix, page string) (objects []bucket.Object, next string, err error) {
	err = persist(ctx, func(ctx context.Context) (err error) {
		objects, next, err = p.Bucket.List(ctx, prefix, page)
		return err
	})
	return objects, next, err
}

func (p patient) Delete(ctx context.Context, name string) error {
	return persist(ctx, func(ctx context.Context) error { return p.Bucket.Delete(ctx, name) })
}

func persist(ctx context.Context, request func(context.Context) error) error {
	for try, pause := 1, firstPause; ; try, pause = try+1, min(2*pause, pauseMax) {
		limited, cancel := context.WithTimeout(ctx, requestTimeout)
		err := request(limited)
		cancel()
		if err == nil || try == requestTries || lasting(err) {
			return err
		}
		if wait.Sleep(ctx, pause) != nil {
			return context.Cause(ctx)
		}
	}
}

// lasting reports whether the same request would fail again.
func lasting(err error) bool {
	return errors.Is(err, bucket.ErrNotFound) || errors.Is(err, bucket.ErrNoBucket) || errors.Is(err, bucket.ErrDenied) || errors.Is(err, bucket.ErrInvalidName)
}
