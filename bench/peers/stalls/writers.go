package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
)

// writer appends batches without waiting for the disk, and deletes old ones in the background.
type writer interface {
	append(ctx context.Context, b batch.Batch) error
	close() error
}

// store writes to one partition with os durability.
type store struct {
	store     *oncelog.Store
	partition *oncelog.Partition
}

func openStore(ctx context.Context, dir string, segmentBytes int64) (writer, error) {
	o := oncelog.Options{Durability: oncelog.DurabilityOS, SegmentBytes: segmentBytes, RetentionInterval: time.Second}
	opened, err := oncelog.Open(dir, o)
	if err != nil {
		return nil, err
	}
	s := &store{store: opened}
	config := oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete, RetentionBytes: keptSegments * segmentBytes}
	err = opened.CreateTopic(ctx, "t", config)
	if err == nil {
		s.partition, err = opened.Find(oncelog.TopicPartition{Topic: "t"})
	}
	if err != nil {
		return nil, errors.Join(err, s.close())
	}
	return s, nil
}

func (s *store) append(ctx context.Context, b batch.Batch) error {
	_, err := s.partition.Append(ctx, b, oncelog.AppendOptions{})
	return err
}

func (s *store) close() error { return s.store.Close(context.Background()) }

// bare writes each batch with one system call. Another goroutine syncs and deletes the full files.
type bare struct {
	dir          string
	segmentBytes int64
	file         *os.File
	size         int64 // of file
	files        int   // created so far
	full         chan *os.File
	done         chan error
}

func openBare(_ context.Context, dir string, segmentBytes int64) (writer, error) {
	b := &bare{dir: dir, segmentBytes: segmentBytes, full: make(chan *os.File, keptSegments), done: make(chan error)}
	if err := b.create(); err != nil {
		return nil, err
	}
	go func() { b.done <- syncAndDelete(b.full) }()
	return b, nil
}

// create starts the next file.
func (b *bare) create() error {
	f, err := os.Create(filepath.Join(b.dir, strconv.Itoa(b.files)))
	if err == nil {
		b.file, b.size, b.files = f, 0, b.files+1
	}
	return err
}

func (b *bare) append(_ context.Context, data batch.Batch) error {
	if last := b.file; b.size >= b.segmentBytes {
		if err := b.create(); err != nil {
			return err
		}
		b.full <- last
	}
	n, err := b.file.Write(data)
	b.size += int64(n)
	return err
}

func (b *bare) close() error {
	close(b.full)
	return errors.Join(<-b.done, b.file.Close())
}

// syncAndDelete syncs each file that it receives, and keeps only the newest ones.
func syncAndDelete(full <-chan *os.File) (err error) {
	var kept []string
	for f := range full {
		err, kept = errors.Join(err, f.Sync(), f.Close()), append(kept, f.Name())
		if len(kept) > keptSegments {
			err, kept = errors.Join(err, os.Remove(kept[0])), kept[1:]
		}
	}
	return err
}
