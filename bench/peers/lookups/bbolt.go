package main

import (
	"errors"
	"path/filepath"
	"slices"

	"go.etcd.io/bbolt"
)

// bboltDatabase always has a transaction open, which also serves the lookups. That it never syncs flatters it, because a
// power loss can then damage its file.
type bboltDatabase struct {
	db     *bbolt.DB
	tx     *bbolt.Tx
	bucket *bbolt.Bucket
}

func openBbolt(dir string) (database, error) {
	db, err := bbolt.Open(filepath.Join(dir, "db"), 0o600, &bbolt.Options{
		NoSync: true, NoGrowSync: true, NoFreelistSync: true, FreelistType: bbolt.FreelistMapType, InitialMmapSize: 1 << 30,
	})
	if err != nil {
		return nil, err
	}
	b := &bboltDatabase{db: db}
	if err := b.begin(); err != nil {
		return nil, errors.Join(err, b.close())
	}
	return b, nil
}

func (b *bboltDatabase) begin() (err error) {
	b.tx, err = b.db.Begin(true)
	if err != nil {
		return err
	}
	b.bucket, err = b.tx.CreateBucketIfNotExists([]byte(stateTopic))
	return err
}

func (b *bboltDatabase) get(dst, key []byte) ([]byte, error) {
	return append(dst, b.bucket.Get(key)...), nil
}

func (b *bboltDatabase) set(key, value []byte) error { return b.bucket.Put(key, slices.Clone(value)) }

func (b *bboltDatabase) commit() error {
	err := b.tx.Commit()
	b.tx = nil
	if err != nil {
		return err
	}
	return b.begin()
}

func (b *bboltDatabase) settle() error { return nil }

// memoryBytes has no result, because bbolt maps its file.
func (b *bboltDatabase) memoryBytes() (int64, bool) { return 0, false }

func (b *bboltDatabase) close() (err error) {
	if b.tx != nil {
		err = b.tx.Rollback()
	}
	return errors.Join(err, b.db.Close())
}
