package table

import (
	"context"
	"fmt"

	"github.com/oncelog/oncelog/batch"
)

// Private is a table with one user on one goroutine, who is its only writer, and keeps state of its own beside the index,
// with only the digests of the keys. So it reads the index without a lock. Usage does not count it, and it needs no Close.
type Private struct {
	*Changes
	query query // memory for Find
}

// OpenPrivate returns a table that has read nothing yet.
func (r *Registry) OpenPrivate(name, group string) (*Private, error) {
	id, err := r.check(name)
	if err != nil {
		return nil, err
	}
	t := &Table{registry: r, name: name, id: id, turn: make(chan struct{}, 1)}
	return &Private{Changes: NewChanges(t, group)}, nil
}

// Load waits for the ongoing transactions with await, which returns once the ends are stable. It then reads the topic,
// and shows each record to each. From time to time it calls afterRead, when the index has exactly the records so far.
func (p *Private) Load(ctx context.Context, await func(context.Context, []End) error, each func(Digest, *batch.Record), afterRead func()) error {
	ends, err := p.Ends(ctx)
	if err == nil {
		err = await(ctx, ends)
	}
	if err != nil {
		return err
	}
	p.observer = observer{each, afterRead}
	defer func() { p.observer = observer{} }()
	return p.Follow(ctx)
}

// Find returns the key and the value for a digest, or a nil value. It sees the calls of Put. The key is valid until the
// next call, and the value is in the capacity of room if it fits there.
func (p *Private) Find(ctx context.Context, d Digest, room []byte) (key, value []byte, err error) {
	q := &p.query
	*q = query{digest: d, key: q.key, room: room}
	value, err = p.lookUp(ctx, q)
	if _, isOfKey := err.(*KeyError); isOfKey {
		return nil, nil, fmt.Errorf("the key %.100q has values in two partitions; send a tombstone for it to one of them", q.key)
	}
	return q.key, value, err
}

// Has reports whether the key with a digest has a value. It reads nothing, so it may miss the changes of other producers.
func (p *Private) Has(d Digest) bool {
	if c := p.byKey[d]; c != nil {
		return !c.isDeleted
	}
	var few [2]place
	return len(p.index.find(few[:0], d)) > 0
}

// IsChanged reports whether Has knows the answer for a digest without the index.
func (p *Private) IsChanged(d Digest) bool { return p.byKey[d] != nil }

// CountIndexed returns how many of some digests the index has, whatever the changes say. It is faster than that many calls
// of Has, because its cache misses overlap.
func (p *Private) CountIndexed(digests []Digest) (n int) {
	for _, d := range digests {
		p.touched += p.index.touch(d)
	}
	var few [2]place
	for _, d := range digests {
		n += min(len(p.index.find(few[:0], d)), 1)
	}
	return n
}

// Len returns the number of keys, or false while the index lacks some changes.
func (p *Private) Len() (keys int, isKnown bool) { return p.index.count, len(p.byKey) == 0 }
