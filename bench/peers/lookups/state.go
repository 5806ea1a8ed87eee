package main

import (
	"context"
	"encoding/binary"
	"errors"

	"github.com/oncelog/oncelog"
)

// side is one way to keep the state.
type side struct {
	name string
	// open returns a state that has all records of the topic. It keeps its own files in dir.
	open func(ctx context.Context, s *oncelog.Store, dir string) (state, error)
}

var sides = append([]side{{"oncelog", openTable}, {"bbolt", withChangelog(openBbolt)}}, heavySides...)

// state has the newest values of the topic.
type state interface {
	// get returns a value, which is valid until the next call.
	get(ctx context.Context, key []byte) ([]byte, error)
	// update runs a pipeline that increments the value of each record's key. It returns when get shows the result.
	update(ctx context.Context, o oncelog.PipelineOptions) error
	// memoryBytes returns the size of its index or its caches, without the operating system's cache of files.
	memoryBytes() (size int64, isKnown bool)
	close() error
}

// table is the state in a table of oncelog.
type table struct {
	store *oncelog.Store
	table *oncelog.Table
}

func openTable(ctx context.Context, s *oncelog.Store, _ string) (state, error) {
	t, err := s.OpenTable(ctx, stateTopic)
	return table{s, t}, err
}

func (t table) get(ctx context.Context, key []byte) ([]byte, error) { return t.table.Get(ctx, key) }

func (t table) update(ctx context.Context, o oncelog.PipelineOptions) error {
	o.Tables = []string{stateTopic}
	return t.store.RunPipeline(ctx, o, func(_ context.Context, r *oncelog.Record, out *oncelog.Output) error {
		value, err := increment(out.Get(stateTopic, r.Key))
		if err != nil {
			return err
		}
		return out.Put(stateTopic, r.Key, value)
	})
}

func (t table) memoryBytes() (int64, bool) { return t.store.Metrics().TableBytes, true }

func (t table) close() error {
	t.table.Close()
	return nil
}

// database is a store of keys and values that never syncs, because the topic can restore it.
type database interface {
	// get appends the value of a key to dst, or nothing if there is none.
	get(dst, key []byte) ([]byte, error)
	// set copies a key and its value. They need not be visible before commit.
	set(key, value []byte) error
	commit() error
	// settle waits for the background work that the commits have caused.
	settle() error
	memoryBytes() (size int64, isKnown bool)
	close() error
}

// follower is the state in a database, which has a copy of the committed records of the topic.
type follower struct {
	database
	store  *oncelog.Store
	reader *oncelog.Reader
	value  []byte

	// These have the changes that the database lacks: those of the ongoing transaction, and those of the one before.
	unsent, sent map[[keyBytes]byte][valueBytes]byte
}

var (
	statePartition = oncelog.TopicPartition{Topic: stateTopic}
	// positionKey has the offset from which the database lacks the records.
	positionKey = []byte("position")
)

// loadRecords is the number of records in one commit of a database that starts.
const loadRecords = 20_000

// withChangelog returns the function that opens a side with a database.
func withChangelog(open func(dir string) (database, error)) func(context.Context, *oncelog.Store, string) (state, error) {
	return func(ctx context.Context, s *oncelog.Store, dir string) (state, error) {
		db, err := open(dir)
		if err != nil {
			return nil, err
		}
		f := &follower{database: db, store: s}
		f.unsent = map[[keyBytes]byte][valueBytes]byte{}
		f.sent = map[[keyBytes]byte][valueBytes]byte{}
		f.reader, err = s.NewReader(oncelog.ReaderOptions{Topic: stateTopic, Isolation: oncelog.ReadCommitted, ReuseRecords: true})
		if err != nil {
			return nil, errors.Join(err, db.close())
		}
		if err := f.load(ctx); err != nil {
			return nil, errors.Join(err, f.close())
		}
		return f, nil
	}
}

// load copies the records that the database lacks.
func (f *follower) load(ctx context.Context) error {
	position, err := f.database.get(nil, positionKey)
	if err == nil && position != nil {
		err = f.reader.Seek(statePartition, int64(binary.BigEndian.Uint64(position)))
	}
	if err != nil {
		return err
	}
	err = f.reader.Scan(ctx, func(r *oncelog.Record) error {
		if r.Offset%loadRecords == 0 {
			if err := f.commitBelow(r.Offset); err != nil {
				return err
			}
		}
		return f.set(r.Key, r.Value)
	})
	if err != nil {
		return err
	}
	return errors.Join(f.commitRead(), f.settle())
}

// commitBelow commits the records that were set, with the offset of the next one.
func (f *follower) commitBelow(offset int64) error {
	if err := f.set(positionKey, binary.BigEndian.AppendUint64(nil, uint64(offset))); err != nil {
		return err
	}
	return f.commit()
}

// commitRead commits all records that the reader has returned.
func (f *follower) commitRead() error {
	position, _ := f.reader.Position(statePartition)
	return f.commitBelow(position)
}

func (f *follower) get(_ context.Context, key []byte) (_ []byte, err error) {
	value, isChanged := f.unsent[[keyBytes]byte(key)]
	if !isChanged {
		value, isChanged = f.sent[[keyBytes]byte(key)]
	}
	if isChanged {
		f.value = append(f.value[:0], value[:]...)
	} else {
		f.value, err = f.database.get(f.value[:0], key)
	}
	return f.value, err
}

func (f *follower) update(ctx context.Context, o oncelog.PipelineOptions) error {
	o.Flush = f.flush
	err := f.store.RunPipeline(ctx, o, func(ctx context.Context, r *oncelog.Record, _ *oncelog.Output) error {
		value, err := increment(f.get(ctx, r.Key))
		if err != nil {
			return err
		}
		f.unsent[[keyBytes]byte(r.Key)] = [valueBytes]byte(value)
		return nil
	})
	if err != nil {
		return err
	}
	return errors.Join(f.follow(ctx), f.settle())
}

// flush copies the last transaction to the database, and sends each key once that has changed since.
func (f *follower) flush(ctx context.Context, _ int, out *oncelog.Output) error {
	if err := f.follow(ctx); err != nil {
		return err
	}
	f.sent, f.unsent = f.unsent, f.sent
	var key [keyBytes]byte
	var value [valueBytes]byte
	for key, value = range f.sent {
		if err := out.Send(stateTopic, oncelog.Message{Key: key[:], Value: value[:]}); err != nil {
			return err
		}
	}
	return nil
}

// follow waits for the commit of the records that were sent, and copies them to the database.
func (f *follower) follow(ctx context.Context) error {
	for range len(f.sent) {
		r, err := f.reader.Next(ctx)
		if err != nil {
			return err
		}
		if err := f.set(r.Key, r.Value); err != nil {
			return err
		}
	}
	clear(f.sent)
	return f.commitRead()
}

func (f *follower) close() error {
	f.reader.Close()
	return f.database.close()
}
