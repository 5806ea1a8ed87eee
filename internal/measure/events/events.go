// Package events generates the values of records for benchmarks in which compression matters. Random
// bytes do not compress at all and zeros compress to nothing, so neither shows what a codec costs or saves.
package events

import (
	"fmt"
	"math"
	"math/rand/v2"
	"time"

	"github.com/oncelog/oncelog/batch"
)

// Values returns different values like events in JSON, which compress to between a fifth and a third. Every
// call with the same arguments returns the same values.
func Values(records, size int) [][]byte {
	random, values := rand.New(rand.NewPCG(1, 2)), make([][]byte, records)
	for i := range values {
		var value []byte
		for len(value) < size {
			value = fmt.Appendf(value, `{"order":%d,"customer":"%08x","state":"paid","currency":"EUR","cents":%d},`,
				random.IntN(math.MaxInt32), random.Uint32(), random.IntN(100_000))
		}
		values[i] = value[:size]
	}
	return values
}

// Batch returns a batch with a record for each value, and without a producer id.
func Batch(codec batch.Codec, values [][]byte) (batch.Batch, error) {
	options, now := batch.Plain, time.Now().UnixMilli()
	options.Codec = codec
	var builder batch.Builder
	builder.Reset(nil, options)
	for _, value := range values {
		builder.Add(now, nil, value)
	}
	return builder.Finish()
}
