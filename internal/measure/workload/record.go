package workload

import (
	"encoding/binary"
	"fmt"
	"hash/maphash"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/oncelog/oncelog/internal/measure/events"
)

// record is a record to send. Its key and its value never change.
type record struct {
	key, value []byte
	stamp
}

// stamp identifies a record. Its times count from the start of the workload.
type stamp struct {
	producer, sequence uint64
	due, sent          time.Duration
	bytes              int // of the value; it is not in the header
}

// stampKey is the key of the header with the stamp, whose value has at most stampBytesMax bytes.
const (
	stampKey      = "w"
	stampBytesMax = 4 * binary.MaxVarintLen64
)

// appendTo appends the value of the header.
func (s *stamp) appendTo(b []byte) []byte {
	b = binary.AppendUvarint(b, s.producer)
	b = binary.AppendUvarint(b, s.sequence)
	b = binary.AppendUvarint(b, uint64(s.due.Microseconds()))
	return binary.AppendUvarint(b, uint64((s.sent - s.due).Microseconds()))
}

// readStamp returns the stamp of a record with such a header and a value of so many bytes, if the header is one.
func readStamp(header []byte, bytes int) (_ stamp, ok bool) {
	var fields [4]uint64
	for i := range fields {
		var n int
		fields[i], n = binary.Uvarint(header)
		if n <= 0 {
			return stamp{}, false
		}
		header = header[n:]
	}
	due := time.Duration(fields[2]) * time.Microsecond
	sent := due + time.Duration(fields[3])*time.Microsecond
	return stamp{producer: fields[0], sequence: fields[1], due: due, sent: sent, bytes: bytes}, true
}

var hashSeed = maphash.MakeSeed()

// hash returns a number for the record. The sums of two different sets of records are almost never equal.
func (s *stamp) hash() uint64 {
	return maphash.Comparable(hashSeed, [2]uint64{s.producer, s.sequence})
}

// eventPoolBytes is the size of the JSON events that are used in turn. It is as much as a batch can hold, so that a codec
// does not find a value twice.
const eventPoolBytes = 1 << 20

// contents has the keys and values of a workload. It is safe for concurrent use.
type contents struct {
	keys    [][]byte
	order   string     // Spec.Keys
	pools   [][][]byte // the values of each size
	weights []float64  // of each size, plus those of the sizes before it
}

func newContents(s *Spec) *contents {
	const keys = 10_000
	c := &contents{order: s.Keys}
	for i := range keys {
		c.keys = append(c.keys, fmt.Appendf(nil, "key-%06d", i))
	}
	total := 0.0
	for _, size := range s.Sizes {
		total += size.Weight
		c.weights = append(c.weights, total)
		c.pools = append(c.pools, valuesOf(s, size.Bytes))
	}
	return c
}

func valuesOf(s *Spec, bytes int) [][]byte {
	if s.Payload != nil {
		return [][]byte{s.Payload}
	}
	if s.RandomPool == 0 {
		return events.Values(min(max(eventPoolBytes/bytes, 1), 1<<16), bytes)
	}
	random := rand.NewChaCha8([32]byte{})
	values := make([][]byte, s.RandomPool)
	for i := range values {
		values[i] = make([]byte, bytes)
		_, _ = random.Read(values[i][:int(s.RandomShare*float64(bytes))]) // It never fails.
	}
	return values
}

// key returns the key for the n-th record of a producer.
func (c *contents) key(n uint64) []byte {
	switch c.order {
	case KeysInOrder:
		return c.keys[n%uint64(len(c.keys))]
	case KeysAtRandom:
		return c.keys[rand.IntN(len(c.keys))]
	}
	return nil
}

// value returns the value for the n-th record of a producer.
func (c *contents) value(n uint64) []byte {
	size := 0
	if len(c.pools) > 1 {
		size, _ = slices.BinarySearch(c.weights, rand.Float64()*c.weights[len(c.weights)-1])
	}
	pool := c.pools[size]
	return pool[n%uint64(len(pool))]
}
