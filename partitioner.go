package oncelog

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
)

// partitioner chooses partitions as Kafka's producers do. Records with a key go to a partition
// by the hash of the key, so that a key stays in its partition as long as the number of
// partitions does not change. Records without a key go to one partition until a batch is full,
// and then to another. Its methods are called with the lock of the producer held.
type partitioner struct {
	store  *Store
	sticky map[string]*stickiness
}

// stickiness is the current partition for records without a key of one topic.
type stickiness struct {
	nth  int // partition of the topic
	left int // bytes until the partition changes
}

// choose returns the partition for a record of about size bytes. batchBytes is how much goes to
// one partition before the next.
func (p *partitioner) choose(topic string, key []byte, size, batchBytes int) (TopicPartition, error) {
	n := p.store.catalog.Width(topic)
	if n == 0 {
		return TopicPartition{}, fmt.Errorf("%w: topic %q", ErrUnknownPartition, topic)
	}
	nth := 0
	switch {
	case key != nil:
		nth = int(murmur2(key)&0x7fffffff) % n
	case n > 1:
		s := p.sticky[topic]
		if s == nil {
			s = &stickiness{nth: rand.IntN(n), left: batchBytes}
			p.sticky[topic] = s
		}
		if s.left <= 0 {
			s.nth, s.left = s.nth+1+rand.IntN(n-1), batchBytes
		}
		s.left -= size
		nth = s.nth % n
	}
	tp, found := p.store.catalog.Nth(topic, nth)
	if !found { // the topic was deleted meanwhile, and created again with fewer partitions
		return TopicPartition{}, fmt.Errorf("%w: topic %q", ErrUnknownPartition, topic)
	}
	return tp, nil
}

// murmur2 is the hash of Kafka's clients: 32 bits, with their seed.
func murmur2(key []byte) uint32 {
	const seed, m, r = 0x9747b28c, 0x5bd1e995, 24
	h := uint32(seed) ^ uint32(len(key))
	for ; len(key) >= 4; key = key[4:] {
		k := binary.LittleEndian.Uint32(key) * m
		k = (k ^ k>>r) * m
		h = h*m ^ k
	}
	switch len(key) {
	case 3:
		h ^= uint32(key[2]) << 16
		fallthrough
	case 2:
		h ^= uint32(key[1]) << 8
		fallthrough
	case 1:
		h = (h ^ uint32(key[0])) * m
	}
	h = (h ^ h>>13) * m
	return h ^ h>>15
}
