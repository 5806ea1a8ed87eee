package table

import (
	"context"
	"fmt"

	"github.com/oncelog/oncelog/batch"
)

// Private is a table with one user on one goroutine, who is its only writer, and keeps state of its own beside the index,
// with only the digests of the keys. So it reads the index without a lock. Usage does not count it, and it needs no Close.
//
// It has no tail and no check. It keeps each value that was put until the index has passed the commit, and needs no
// rollback, because an abort ends its use.
type Private struct {
	table *Table
	query query // memory for Find

	byKey   map[Digest]*change
	keysMax int       // that byKey has had
	unsent  []*change // of the ongoing transaction, in the order of their first Put
	commits []commit  // that the index has not passed, the oldest first
	bytes   int       // of the changes in byKey
	free    []*change
	spare   []*change // memory for the next unsent
}

// OpenPrivate returns a table that has read nothing yet.
func (r *Registry) OpenPrivate(name string) (*Private, error) {
	id, err := r.check(name)
	if err != nil {
		return nil, err
	}
	return &Private{table: r.newTable(name, id), byKey: map[Digest]*change{}}, nil
}

// Name returns the name of the topic.
func (p *Private) Name() string { return p.table.name }

// Load waits for the ongoing transactions with await, which returns once the ends are stable. It then reads the topic,
// and shows each record to each. From time to time it calls afterRead, when the index has exactly the records so far.
func (p *Private) Load(ctx context.Context, await func(context.Context, []End) error, each func(Digest, *batch.Record), afterRead func()) error {
	ends, err := p.table.Ends(ctx)
	if err == nil {
		err = await(ctx, ends)
	}
	if err != nil {
		return err
	}
	p.table.observer = observer{each, afterRead}
	defer func() { p.table.observer = observer{} }()
	return p.table.Follow(ctx)
}

// Find returns the key and the value for a digest, or a nil value. It sees the calls of Put. The key is valid until the
// next call, and the value is in the capacity of room if it fits there.
func (p *Private) Find(ctx context.Context, d Digest, room []byte) (key, value []byte, err error) {
	if c := p.byKey[d]; c != nil && !c.isUnsent { // Another producer may have changed the key after the commit.
		if err := p.release(ctx); err != nil {
			return nil, nil, err
		}
	}
	if c := p.byKey[d]; c != nil {
		return c.key(), copyInto(room, c.value()), nil
	}
	q := &p.query
	*q = query{digest: d, key: q.key, room: room}
	value, err = p.table.lookUp(ctx, q)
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
	return len(p.table.index.find(few[:0], d)) > 0
}

// IsChanged reports whether Has knows the answer for a digest without the index.
func (p *Private) IsChanged(d Digest) bool { return p.byKey[d] != nil }

// CountIndexed returns how many of some digests the index has, whatever the changes say. It is faster than that many calls
// of Has, because its cache misses overlap.
func (p *Private) CountIndexed(digests []Digest) (n int) {
	for _, d := range digests {
		p.table.touched += p.table.index.touch(d)
	}
	var few [2]place
	for _, d := range digests {
		n += min(len(p.table.index.find(few[:0], d)), 1)
	}
	return n
}

// Len returns the number of keys, or false while the index lacks some changes.
func (p *Private) Len() (keys int, isKnown bool) { return p.table.index.count, len(p.byKey) == 0 }
