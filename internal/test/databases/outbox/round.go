package main

import (
	"context"
	"database/sql"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/bench"
)

// eventBytes is the size of an event. It starts with the time at which its change began.
const eventBytes = 200

// round is one measurement of one side.
type round struct {
	db      *sql.DB
	dir     string // of the store
	writers int
	length  time.Duration // that is measured, after a warm-up of a quarter of it
	began   time.Time
}

// outcome describes the changes that began after the warm-up.
type outcome struct {
	rate    float64         // changes per second, until the reader had the last event
	visible []time.Duration // from the start of each change until the reader had its event
	calls   []time.Duration // from the start of each change until its call returned
}

func (r *round) warmUp() time.Duration { return r.length / 4 }

func (r *round) measure(ctx context.Context, s side) (o outcome, err error) {
	if _, err := r.db.ExecContext(ctx, schema); err != nil {
		return o, err
	}
	store, err := oncelog.Open(r.dir, oncelog.Options{})
	if err != nil {
		return o, err
	}
	defer func() { err = errors.Join(err, store.Close(context.WithoutCancel(ctx)), os.RemoveAll(r.dir)) }()
	if err := store.CreateTopic(ctx, topic, oncelog.TopicConfig{}); err != nil {
		return o, err
	}
	reader, err := store.NewReader(oncelog.ReaderOptions{Topic: topic, Isolation: oncelog.ReadCommitted})
	if err != nil {
		return o, err
	}
	defer reader.Close()
	p, err := s.open(ctx, store, r.db, r.writers)
	if err != nil {
		return o, err
	}
	if err := bench.PrepareRound(filepath.Dir(r.dir), 0); err != nil {
		return o, errors.Join(err, p.close(ctx))
	}

	reading, stopReading := context.WithCancel(ctx)
	defer stopReading()
	r.began = time.Now()
	written := make(chan error, 1)
	var calls []time.Duration
	go func() {
		defer stopReading()
		var err error
		calls, err = r.write(ctx, p)
		written <- errors.Join(err, p.close(ctx))
	}()
	o, err = r.read(ctx, reading, reader)
	if err = errors.Join(err, <-written); err != nil {
		return o, err
	}
	if o.calls = calls; len(calls) != len(o.visible) {
		return o, fmt.Errorf("the reader has %d events of %d changes", len(o.visible), len(calls))
	}
	return o, nil
}

// write runs the writers, each of which starts a change as soon as its previous call has returned.
func (r *round) write(ctx context.Context, p publisher) ([]time.Duration, error) {
	calls, failures := make([][]time.Duration, r.writers), make([]error, r.writers)
	var running sync.WaitGroup
	for i := range r.writers {
		running.Go(func() {
			event := make([]byte, eventBytes)
			for failures[i] == nil && (len(calls[i]) == 0 || time.Since(r.began) < r.warmUp()+r.length) {
				start := time.Since(r.began)
				binary.BigEndian.PutUint64(event, uint64(start))
				request, cancel := context.WithTimeout(ctx, time.Minute)
				failures[i] = p.change(request, event)
				cancel()
				if start >= r.warmUp() {
					calls[i] = append(calls[i], time.Since(r.began)-start)
				}
			}
		})
	}
	running.Wait()
	return slices.Concat(calls...), errors.Join(failures...)
}

// read follows the topic until reading ends, and then reads the rest.
func (r *round) read(ctx, reading context.Context, reader *oncelog.Reader) (o outcome, err error) {
	note := func(record *oncelog.Record) error {
		if start := time.Duration(binary.BigEndian.Uint64(record.Value)); start >= r.warmUp() {
			now := time.Since(r.began)
			o.visible = append(o.visible, now-start)
			o.rate = float64(len(o.visible)) / (now - r.warmUp()).Seconds()
		}
		return nil
	}
	for err == nil {
		var record *oncelog.Record
		if record, err = reader.Next(reading); err == nil {
			err = note(record)
		}
	}
	if reading.Err() != nil {
		err = reader.Scan(ctx, note)
	}
	return o, err
}
