package oncelog

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
)

// partitioner chooses the partitions of one topic as Kafka's producers do. Records with a key go to a partition
// by the hash of the key, so that a key stays in its partition as long as the number of partitions does not
// change. Records without a key go to one partition until a batch is full, and then to another.
//
// It takes no lock. A producer replaces it when the store's partitions have changed.
type partitioner struct {
	topic      string
	layout     <-chan struct{} // the result of Catalog.LayoutChanged for which it is valid
	batchBytes int64

	accumulators []atomic.Pointer[accumulator] // of each partition; nil until a record goes there

	current atomic.Int64 // the partition for records without a key, modulo their number
	left    atomic.Int64 // bytes until that changes
}

// newPartitioner returns a partitioner for the present partitions of a topic.
func newPartitioner(s *Store, topic string, batchBytes int) (*partitioner, error) {
	layout := s.catalog.LayoutChanged() // It is read first, so that no later change is missed.
	n := s.catalog.Width(topic)
	if n == 0 {
		return nil, unknownTopic(topic)
	}
	p := &partitioner{topic: topic, layout: layout, batchBytes: int64(batchBytes), accumulators: make([]atomic.Pointer[accumulator], n)}
	p.current.Store(rand.Int64N(int64(n)))
	p.left.Store(p.batchBytes)
	return p, nil
}

func unknownTopic(name string) error { return fmt.Errorf("%w: topic %q", ErrUnknownPartition, name) }

// has reports whether the topic has an nth partition. p may be nil.
func (p *partitioner) has(nth int32) bool { return p != nil && uint(nth) < uint(len(p.accumulators)) }

// find returns the accumulator of a partition of any topic, or nil if p does not have it. p may be nil.
func (p *partitioner) find(tp *TopicPartition) *accumulator {
	if p.has(tp.Index) {
		if l := p.accumulators[tp.Index].Load(); l != nil && l.TopicPartition == *tp {
			return l
		}
	}
	return nil
}

// choose returns which of the topic's partitions gets a record.
func (p *partitioner) choose(m *Message) int {
	n := len(p.accumulators)
	if n == 1 {
		return 0
	}
	if m.Key != nil {
		return int(murmur2(m.Key)&0x7fffffff) % n
	}
	size := int64(sizeOf(m))
	before := p.left.Add(-size) + size
	if before <= 0 { // If two goroutines get here at once, one partition only misses its turn.
		p.left.Store(p.batchBytes - size)
		p.current.Add(1 + rand.Int64N(int64(n-1)))
	}
	return int(p.current.Load() % int64(n))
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
