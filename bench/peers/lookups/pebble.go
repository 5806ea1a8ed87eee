//go:build !few

package main

import (
	"errors"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
)

// heavySides are those with many dependencies.
var heavySides = []side{{"Pebble", withChangelog(openPebble)}}

// pebbleDatabase has Bloom filters, and neither compression nor a log of its own. Its cache is about as large as the index
// of a table with ten million keys.
type pebbleDatabase struct {
	db    *pebble.DB
	batch *pebble.Batch
}

// errorLogger leaves out what is not an error.
type errorLogger struct{ pebble.Logger }

func (errorLogger) Infof(string, ...any) {}

func openPebble(dir string) (database, error) {
	o := &pebble.Options{DisableWAL: true, CacheSize: 256 << 20, MemTableSize: 32 << 20, Logger: errorLogger{pebble.DefaultLogger}}
	o.ApplyCompressionSettings(func() pebble.DBCompressionSettings { return pebble.DBCompressionNone })
	for i := range o.Levels {
		o.Levels[i].FilterPolicy = bloom.FilterPolicy(10)
	}
	db, err := pebble.Open(dir, o)
	if err != nil {
		return nil, err
	}
	return pebbleDatabase{db, db.NewBatch()}, nil
}

func (p pebbleDatabase) get(dst, key []byte) ([]byte, error) {
	value, closer, err := p.db.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return dst, nil
	}
	if err != nil {
		return nil, err
	}
	dst = append(dst, value...)
	return dst, closer.Close()
}

func (p pebbleDatabase) set(key, value []byte) error { return p.batch.Set(key, value, nil) }

func (p pebbleDatabase) commit() error {
	defer p.batch.Reset()
	return p.batch.Commit(pebble.NoSync)
}

func (p pebbleDatabase) settle() error {
	if err := p.db.Flush(); err != nil {
		return err
	}
	for p.db.Metrics().Compact.NumInProgress > 0 {
		time.Sleep(50 * time.Millisecond)
	}
	return nil
}

func (p pebbleDatabase) memoryBytes() (int64, bool) {
	m := p.db.Metrics()
	return m.BlockCache.Size + int64(m.MemTable.Size), true
}

func (p pebbleDatabase) close() error {
	return errors.Join(p.batch.Close(), p.db.Flush(), p.db.Close())
}
