package serve

import (
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/settings"
	"github.com/oncelog/oncelog/internal/basics/spill"
)

const (
	producersProperty    = "oncelog.producers.max"
	producerIdleProperty = "oncelog.producers.min.idle.ms"
	groupBytesProperty   = "oncelog.groups.max.bytes"
	idBytesProperty      = "oncelog.transactional.ids.max.bytes"
	partitionsProperty   = "oncelog.partitions.max"
	decompressedProperty = "oncelog.decompressed.max.bytes"
)

const followsLimit = " It replaces the [shared budget](limits.md#what-clients-can-make-the-broker-keep) for them, and -1 means no limit."

var limitProperties = []Description{
	{producersProperty, "integer", "", "Maximum number of producers, each counted once for each partition that it has written to." + followsLimit, ""},
	{producerIdleProperty, "integer", "", "Idle time after which any producer [may be forgotten](limits.md#producers) when there are too many." +
		" A later retry is stored twice, so keep it above the longest time for which your producers retry a batch.", ""},
	{groupBytesProperty, "integer", "", "Maximum memory of groups, committed offsets and the progress of share groups." + followsLimit, ""},
	{idBytesProperty, "integer", "", "Maximum memory of transactional ids." + followsLimit, ""},
	{partitionsProperty, "integer", "", "Maximum number of partitions in all topics." + followsLimit, ""},
	{decompressedProperty, "integer", "134217728", "Maximum size of a batch's records after decompression. It cannot be above the default." + shrinks, ""},
}

// limits returns the properties that limit what clients can make the broker keep.
func (s *serving) limits() []property {
	l := &s.options.Limits
	return []property{
		{producersProperty, orNoLimit(number(1, &l.Producers))},
		{producerIdleProperty, duration(1, time.Millisecond, &l.ProducerIdleMin)},
		{groupBytesProperty, orNoLimit(number(1, &l.GroupBytes))},
		{idBytesProperty, orNoLimit(number(1, &l.TransactionalIDBytes))},
		{partitionsProperty, orNoLimit(number(1, &l.Partitions))},
		{decompressedProperty, func(v settings.Value) {
			number(1, &l.DecompressedBytes)(v)
			if l.DecompressedBytes > batch.DefaultDecompressedMax {
				l.DecompressedBytes = 0
				v.Refuse("is above %d, which is the most that the cleaner and other readers decompress", batch.DefaultDecompressedMax)
			}
		}},
	}
}

// spillTo lets the buffers of large batches take an eighth of the limit, and puts further ones into files in the data
// directory, if there is one. Call the result at the end.
func (l *memoryLimit) spillTo(dir string) (undo func()) {
	if l.bytes == 0 || dir == "" {
		return func() {}
	}
	return spill.Limit(dir, l.bytes/8)
}
