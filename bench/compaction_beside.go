package bench

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/wait"
)

// transfer is a reference for compaction: it reads so many bytes of the changelog, in pieces of
// 1 MiB and more than once if need be, writes the first of them to a file, and flushes that.
func (f *changelogFiles) transfer(ctx context.Context, read, write int64) (one sample, err error) {
	segments, err := filepath.Glob(filepath.Join(f.dir, changelogPartition.String(), "*.log"))
	if err != nil {
		return one, err
	}
	to, err := os.Create(f.work)
	if err != nil {
		return one, err
	}
	defer func() { err = errors.Join(err, to.Close(), os.Remove(f.work)) }()
	if err := PrepareRound(f.dir, write); err != nil {
		return one, err
	}
	piece, begin := make([]byte, 1<<20), time.Now()
	for i := 0; read > 0; i++ {
		from, err := os.Open(segments[i%len(segments)])
		if err != nil {
			return one, err
		}
		for n := 0; read > 0 && err == nil; read -= int64(n) {
			if n, err = from.Read(piece); err == nil && write > 0 {
				_, err = to.Write(piece[:min(int64(n), write)])
				write -= int64(n)
			}
		}
		if err == io.EOF {
			err = nil
		}
		if err = errors.Join(err, from.Close(), ctx.Err()); err != nil {
			return one, err
		}
	}
	err = to.Sync()
	return sample{ops: int64(f.config.Records), bytes: f.size, elapsed: time.Since(begin)}, err
}

// appendsMeanwhile measures appends to another topic from the start of a compaction to its end.
func (f *changelogFiles) appendsMeanwhile(ctx context.Context) (one sample, err error) {
	one, err = f.appendsDuring(ctx, func(s *oncelog.Store) error {
		_, err := f.clean(ctx, s)
		return err
	})
	f.beside = one.elapsed
	return one, err
}

// appendsAlone measures them for as long without a compaction.
func (f *changelogFiles) appendsAlone(ctx context.Context) (sample, error) {
	return f.appendsDuring(ctx, func(*oncelog.Store) error { return wait.Sleep(ctx, f.beside) })
}

// appendsDuring warms up, and measures appends during a call.
func (f *changelogFiles) appendsDuring(ctx context.Context, call func(*oncelog.Store) error) (one sample, err error) {
	err = f.withCopy(ctx, func(s *oncelog.Store) (err error) {
		if _, err := appendUntil(ctx, s, func() error { return wait.Sleep(ctx, f.config.Warmup) }); err != nil {
			return err
		}
		one, err = appendUntil(ctx, s, func() error { return call(s) })
		return err
	})
	return one, err
}

// appendUntil appends records of 1 KiB at level fsync, one after the other, until a call returns.
func appendUntil(ctx context.Context, s *oncelog.Store, call func() error) (sample, error) {
	batches := newSource(&Config{RecordsPerBatch: 1, RecordBytes: 1 << 10}, 0)
	if err := batches.fill(1); err != nil {
		return sample{}, err
	}
	b, done := batches.next(), make(chan error, 1)
	one, begin := sample{latency: newHistogram()}, time.Now()
	go func() { done <- call() }()
	for {
		start := time.Now()
		if _, err := s.Append(ctx, oncelog.TopicPartition{Topic: topicName}, b, oncelog.AppendOptions{}); err != nil {
			return one, errors.Join(err, <-done)
		}
		record(one.latency, time.Since(start))
		one.ops, one.bytes, one.elapsed = one.ops+1, one.bytes+int64(len(b)), time.Since(begin)
		select {
		case err := <-done:
			return one, err
		default:
		}
	}
}
