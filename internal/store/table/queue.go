package table

// queue has the updates of a load for one shard, in their order. The shard then gets its size once, and takes all of them
// while it is in the processor's cache. Otherwise most of a load's time goes into growing the shards, and into a cache miss
// for each record.
//
// Only a search shows whether an update has a new key. So the first shard takes its updates early. All shards have about as
// many keys, so its count shows when the queues of the others have too many repeated ones.
type queue struct {
	chunks []*[chunkSlots]slot // A tombstone lacks slotUsed.
	count  int
}

const chunkSlots = 64

// enqueue is put or remove for an index in which each shard is drained before a lookup uses it.
func (x *index) enqueue(d Digest, e entry, isTombstone bool) {
	s := x.shardOf(d)
	q := &s.queue
	if q.count == 0 && s.count < chunkSlots { // A small table needs no queues.
		x.set(d, e, isTombstone)
		return
	}
	if q.count%chunkSlots == 0 {
		keys := x.shards[0].count
		if d.shard() == 0 || s.count+q.count > keys+keys/8+2*chunkSlots {
			x.drain(d.shard())
		}
		q.chunks = append(q.chunks, new([chunkSlots]slot))
	}
	queued := x.slotOf(d, e)
	if isTombstone {
		queued.rest &^= slotUsed
	}
	q.chunks[len(q.chunks)-1][q.count%chunkSlots] = queued
	q.count++
	x.queued++
}

// drain applies the queue of a shard.
func (x *index) drain(shard int) {
	s := &x.shards[shard]
	expected := min(s.count+s.queue.count, x.shards[0].count)
	if s.queue.count > 0 && s.isFullWith(expected) {
		x.resize(s, max(expected*15/16, s.count)) // The first shard may have more keys than the others.
	}
	for n, chunk := range s.queue.chunks {
		slots := chunk[:min(chunkSlots, s.queue.count-n*chunkSlots)]
		for _, e := range slots {
			x.touch(e.digest(shard))
		}
		for _, e := range slots {
			x.set(e.digest(shard), x.entryOf(e), e.rest&slotUsed == 0)
		}
	}
	x.queued -= s.queue.count
	s.queue = queue{}
	x.shrink(s)
}

// drain applies all queues. The caller has the turn.
func (t *Table) drain() {
	for shard := 0; t.index.queued > 0; shard++ {
		t.mu.Lock()
		t.index.drain(shard)
		t.mu.Unlock()
	}
}
