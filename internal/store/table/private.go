package table

import (
	"context"
	"fmt"

	"github.com/oncelog/oncelog/batch"
)

// A private table has one user, on one goroutine at a time, who keeps state of its own beside the index. That state has
// only the digests of the keys. The timers are such a user.

// private is the part of a Table that only a private one uses.
type private struct {
	each      func(Digest, *batch.Record) // during Load
	afterRead func()                      // during Load
	foundKey  []byte                      // of the last record that a lookup without a key has read
}

// OpenPrivate returns a table that is not shared, and that Usage does not count. It needs no Close.
func (r *Registry) OpenPrivate(name string) (*Table, error) {
	id, err := r.check(name)
	if err != nil {
		return nil, err
	}
	return &Table{registry: r, name: name, id: id, turn: make(chan struct{}, 1)}, nil
}

// Load is the first Follow of a private table. It shows each record to each. From time to time it calls afterRead, when the
// index has exactly the records so far.
func (t *Table) Load(ctx context.Context, each func(Digest, *batch.Record), afterRead func()) error {
	t.private = private{each: each, afterRead: afterRead}
	defer func() { t.private = private{} }()
	return t.Follow(ctx)
}

// Has reports whether the key with a digest has a value. It reads nothing, so it may miss the changes of other producers.
func (w *Changes) Has(d Digest) bool {
	if c := w.byKey[d]; c != nil {
		return !c.isDeleted
	}
	var few [2]place
	return len(w.index.find(few[:0], d)) > 0
}

// IsChanged reports whether Has knows the answer for a digest without the index.
func (w *Changes) IsChanged(d Digest) bool { return w.byKey[d] != nil }

// CountIndexed returns how many of some digests the index has, whatever the changes say. It is faster than that many calls
// of Has, because its cache misses overlap.
func (w *Changes) CountIndexed(digests []Digest) (n int) {
	for _, d := range digests {
		w.touched += w.index.touch(d)
	}
	var few [2]place
	for _, d := range digests {
		n += min(len(w.index.find(few[:0], d)), 1)
	}
	return n
}

// Len returns the number of keys, or false while the index lacks some changes.
func (w *Changes) Len() (keys int, isKnown bool) { return w.index.count, len(w.byKey) == 0 }

// Find is Get for a private table, and also returns the key of a value. That is valid until the next call.
func (w *Changes) Find(ctx context.Context, d Digest, room []byte) (key, value []byte, err error) {
	value, err = w.Get(ctx, d, nil, room)
	if _, isOfKey := err.(*KeyError); isOfKey {
		return nil, nil, fmt.Errorf("the key %.100q has values in two partitions; send a tombstone for it to one of them", w.foundKey)
	}
	if c := w.byKey[d]; c != nil {
		return c.key(), value, err
	}
	return w.foundKey, value, err
}
