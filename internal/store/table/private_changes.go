package table

import (
	"context"
	"maps"
	"slices"
)

// change is the newest value that was put for a key.
type change struct {
	digest    Digest
	data      []byte // the key, and then the value
	keyBytes  int
	isDeleted bool
	isUnsent  bool
	commits   int // that have a record for the key, and that the index has not passed
	partition int // of those records
}

func (c *change) key() []byte { return c.data[:c.keyBytes] }

func (c *change) value() []byte {
	if c.isDeleted {
		return nil
	}
	return c.data[c.keyBytes:]
}

// commit has the changes of one transaction.
type commit struct {
	changes []*change
	ends    []End // All its records are below these.
}

const (
	// changeOverhead is about how much memory a change takes besides its key and value.
	changeOverhead = 128
	// hiddenBytesMax is how much memory the committed changes may take before Committed waits for the index.
	hiddenBytesMax = 32 << 20
)

// Put sets the value of a key with the digest d. A nil value deletes the key. It copies both.
func (p *Private) Put(d Digest, key, value []byte) error {
	if err := p.table.checkFit(key, value); err != nil {
		return err
	}
	c := p.byKey[d]
	if c == nil {
		c = p.newChange(d)
	}
	p.bytes -= cap(c.data)
	c.data = slices.Grow(c.data[:0], len(key)+len(value))
	c.data = append(c.data, key...)
	c.data = append(c.data, value...)
	p.bytes += cap(c.data)
	c.keyBytes = len(key)
	c.isDeleted = value == nil
	if !c.isUnsent {
		c.isUnsent = true
		p.unsent = append(p.unsent, c)
	}
	return nil
}

func (p *Private) newChange(d Digest) (c *change) {
	if last := len(p.free) - 1; last >= 0 {
		c = p.free[last]
		p.free[last] = nil
		p.free = p.free[:last]
	} else {
		c = &change{data: []byte{}} // An empty key is not nil.
	}
	c.digest = d
	p.byKey[d] = c
	p.keysMax = max(p.keysMax, len(p.byKey))
	p.bytes += changeOverhead + cap(c.data)
	return c
}

// Send passes each key that has changed to send once. The caller must commit that transaction and then call Committed,
// or stop using the table. It chooses the partitions as Work.Send does.
func (p *Private) Send(ctx context.Context, send Sender) error {
	if len(p.unsent) == 0 {
		return nil
	}
	if err := p.table.Follow(ctx); err != nil { // The changes may be meant for a topic that was deleted since.
		return err
	}
	isSplit := p.table.registry.o.Catalog.Width(p.Name()) > 1
	for _, c := range p.unsent {
		var few [2]located
		holders := few[:0]
		var err error
		if c.commits > 0 { // The index may not have the last record yet.
			holders = append(holders, located{place: place{partition: c.partition}})
		} else if isSplit {
			holders, err = p.table.locate(ctx, holders, &query{digest: c.digest}, nil)
		}
		partition := AnyPartition
		for i := 0; i < len(holders) && err == nil; i++ {
			if i == 0 {
				partition = holders[i].partition
			} else {
				_, err = send(p.Name(), holders[i].partition, c.key(), nil)
			}
		}
		if err == nil {
			c.partition, err = send(p.Name(), partition, c.key(), c.value())
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Committed follows the commit of what Send has passed on, which need not be visible yet. If too many changes are hidden
// from the index, it calls await until that has caught up. await returns once the ends are stable.
func (p *Private) Committed(ctx context.Context, await func(context.Context, []End) error) error {
	if len(p.unsent) > 0 {
		ends, err := p.table.Ends(ctx)
		if err != nil {
			return err
		}
		for _, c := range p.unsent {
			c.isUnsent = false
			c.commits++
		}
		p.commits = append(p.commits, commit{p.unsent, ends})
		p.unsent = p.spare
		p.spare = nil
	}
	for len(p.commits) > 0 {
		if err := p.release(ctx); err != nil || p.bytes <= hiddenBytesMax {
			return err
		}
		if err := await(ctx, p.commits[0].ends); err != nil {
			return err
		}
	}
	return nil
}

// release lets the index catch up, and forgets the changes that it has then.
func (p *Private) release(ctx context.Context) error {
	if err := p.table.Follow(ctx); err != nil {
		return err
	}
	for len(p.commits) > 0 && p.table.hasPassed(p.commits[0].ends) {
		changes := p.commits[0].changes
		p.commits[0] = commit{}
		p.commits = p.commits[1:]
		for _, c := range changes {
			c.commits--
			if c.commits == 0 && !c.isUnsent {
				p.forget(c)
			}
		}
		if cap(changes) <= freeMax {
			clear(changes)
			p.spare = changes[:0]
		}
	}
	if p.keysMax > freeMax+4*len(p.byKey) { // A map never shrinks.
		p.byKey = maps.Collect(maps.All(p.byKey))
		p.keysMax = len(p.byKey)
	}
	return nil
}

func (p *Private) forget(c *change) {
	delete(p.byKey, c.digest)
	p.bytes -= changeOverhead + cap(c.data)
	if len(p.free) < freeMax && cap(c.data) <= freeBytesMax {
		p.free = append(p.free, c)
	}
}
