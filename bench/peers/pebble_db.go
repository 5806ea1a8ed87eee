//go:build !few

package main

import (
	"context"
	"errors"

	"github.com/cockroachdb/pebble/v2"
)

// pebbleDB is an ordinary Pebble database that only writes to its log. Such values fill no memtable, so it
// stays in one file during a round, and never syncs without being asked.
type pebbleDB struct {
	db      *pebble.DB
	options *pebble.WriteOptions
}

func openPebbleDB(_ context.Context, dir string, w *work) (subject, error) {
	db, err := pebble.Open(dir, &pebble.Options{Logger: noLogger{}})
	return &pebbleDB{db, &pebble.WriteOptions{Sync: w.Flush}}, err
}

func (p *pebbleDB) append(_ context.Context, _ int, value []byte) error {
	return p.db.LogData(value, p.options)
}

func (p *pebbleDB) finish(context.Context) error { return nil }

func (p *pebbleDB) catchUp() error { return p.db.LogData(nil, pebble.Sync) }

// trim begins another file, and lets Pebble use the old one again.
func (p *pebbleDB) trim(context.Context) error { return p.db.Flush() }

func (p *pebbleDB) read(context.Context, func([]byte)) error { return errors.ErrUnsupported }

func (p *pebbleDB) close() error { return p.db.Close() }
